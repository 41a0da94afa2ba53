//! A client gets a reply only after the commit of its record, and not from a former leader.

use kraftd::types::{Epoch, Offset};

#[derive(Debug, Default)]
pub(crate) struct Law;

impl Law {
    pub(crate) fn acknowledged(&self, offset: Offset, commit: Option<Offset>) {
        law!(
            commit.is_some_and(|commit| offset < commit),
            "{offset} is acknowledged, but the high watermark is {commit:?}"
        );
    }

    pub(crate) fn proposed(&self, epoch: Epoch, leading: Option<Epoch>) {
        law!(
            leading == Some(epoch),
            "reply for epoch {epoch} while leading {leading:?}"
        );
    }
}
