//! The ways in which a broker is sick while its process runs.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ailment {
    /// It appends no message and applies no metadata.
    HungDisk,
    /// It appends no message. Once its fetcher hangs, a change of a partition stops the metadata.
    HungFiles,
    HungMetadata,
    /// No follower reaches it.
    Unreachable,
    /// It does not reach this leader.
    LostLink(i32),
    /// It only answers no query.
    Silent,
    /// It does nothing, and sends no heartbeat.
    Paused,
}

#[derive(Debug, Default)]
pub(crate) struct Health {
    pub ailment: Option<Ailment>,
    pub until: u64,
    /// It answers no query.
    pub is_silent: bool,
    pub has_hung_fetcher: bool,
}

impl Health {
    pub(crate) fn has(&self, ailment: Ailment) -> bool {
        self.ailment == Some(ailment)
    }

    pub(crate) fn can_append(&self) -> bool {
        !self.has(Ailment::HungDisk) && !self.has(Ailment::HungFiles)
    }

    pub(crate) fn serves(&self) -> bool {
        !self.has(Ailment::Unreachable) && !self.has(Ailment::Paused)
    }
}
