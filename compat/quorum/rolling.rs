//! Controllers of one kind are replaced by those of the other on their own directories, one by one
//! and back, while clients work.

use super::{JAVA, Loaded};
use crate::harness::security::Protocol;
use crate::harness::{Builder, Kind, Platform, Voters, rows};

#[runs::in_long_form]
fn quorum_survives_rolling_replacement_and_rollback() {
    for voters in rows(&[Voters::Dynamic], &[Voters::Static]) {
        let builder = Builder::quorum(voters, &[JAVA; 3]).secured(Protocol::Plain);
        Loaded::launch(builder.on_platform(|_| Platform::Tarball), "4.4.0").roll_there_and_back();
    }
}

impl Loaded {
    #[track_caller]
    pub(crate) fn roll_there_and_back(mut self) {
        for kind in [Kind::under_test(), JAVA] {
            for id in self.controllers() {
                self.stop(id);
                self.spawn_as(id, kind);
                self.until_caught_up();
                self.until_more_work(2);
            }
        }
        self.verify();
    }
}
