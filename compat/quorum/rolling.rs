//! Controllers of one kind are replaced by those of the other on their own directories, one by one
//! and back, while clients work.

use super::{Cluster, JAVA};
use crate::harness::security::Protocol;
use crate::harness::{Kind, Platform, Quorum, Voters, rows};

#[runs::in_long_form]
fn quorum_survives_rolling_replacement_and_rollback() {
    for voters in rows(&[Voters::Dynamic], &[Voters::Static]) {
        let mut quorum = Quorum::new(voters, &[JAVA; 3], &[]).secured(Protocol::Plain);
        quorum.platform = Some(Platform::Tarball);
        Cluster::start_on(quorum, "4.4.0").roll_there_and_back();
    }
}

impl Cluster {
    #[track_caller]
    pub(crate) fn roll_there_and_back(mut self) {
        for kind in [Kind::under_test(), JAVA] {
            for id in self.quorum.ids() {
                let quorum = &mut self.quorum;
                quorum.stop(id);
                quorum.spawn(id, kind);
                quorum.until_caught_up();
                self.until_more_work(2);
            }
        }
        self.verify();
    }
}
