//! What is true of the brokers' health, whatever the controller has seen of it.
//! `controller/sick_brokers_moved.rs` judges each action by these facts.
//!
//! A broker that hung when it was listed stays fenced while it hangs, under any controller.

use std::collections::{BTreeMap, BTreeSet};

use kraftd_core::controller::Settings;
use kraftd_core::controller::configs::own::stored_default;
use kraftd_core::controller::protections::BrokerList;
use kraftd_core::image::Image;
use kraftd_core::keys::{SICK_ACTION, SICK_BROKERS};
use kraftd_core::records::Record;

use crate::brokers::FIRST;

pub(crate) const LISTED: &str = "sick broker listed";

pub(crate) fn listed(image: &Image) -> Vec<i32> {
    BrokerList(stored_default(image, SICK_BROKERS))
        .ids()
        .collect()
}

pub(crate) fn has_action(image: &Image, settings: &Settings, action: &str) -> bool {
    let in_file = || settings.static_configs.get(SICK_ACTION).map(String::as_str);
    stored_default(image, SICK_ACTION).or_else(in_file) == Some(action)
}

pub(crate) fn may_act(image: &Image, settings: &Settings) -> bool {
    has_action(image, settings, "failover")
}

/// The brokers that work, as far as one kind of verdict goes. Those of random requests never do.
#[derive(Debug, Default)]
pub(crate) struct Alibis {
    pub not_hung: Vec<i32>,
    pub reachable: Vec<i32>,
}

/// The last time of each symptom.
#[derive(Default)]
pub(crate) struct Invariant {
    /// By follower and leader.
    failed_fetches: BTreeMap<(i32, i32), u64>,
    /// The same, if the fetch did not arrive.
    cut_links: BTreeMap<(i32, i32), u64>,
    outdated: BTreeMap<i32, u64>,
    frozen_since: BTreeMap<i32, u64>,
    kept_fenced: BTreeSet<i32>,
}

impl Invariant {
    pub(crate) fn fetch_failed(&mut self, pair: (i32, i32), is_cut: bool, now: u64) {
        self.failed_fetches.insert(pair, now);
        self.cut_links.extend(is_cut.then_some((pair, now)));
    }

    pub(crate) fn is_outdated(&mut self, id: i32, now: u64) {
        self.outdated.insert(id, now);
    }

    pub(crate) fn is_frozen(&mut self, id: i32, now: u64) {
        self.is_outdated(id, now);
        self.frozen_since.entry(id).or_insert(now);
    }

    pub(crate) fn thaws(&mut self, id: i32) {
        self.frozen_since.remove(&id);
        self.kept_fenced.remove(&id);
    }

    /// The brokers with any symptom after `since`.
    pub(crate) fn suspects(&self, since: u64) -> Vec<i32> {
        let followers = self.failed_fetches.iter().map(|it| (&it.0.0, it.1));
        let leaders = self.cut_links.iter().map(|it| (&it.0.1, it.1));
        let all = followers.chain(leaders).chain(&self.outdated);
        all.filter(|it| *it.1 > since).map(|it| *it.0).collect()
    }

    /// Only symptoms after `since` count.
    pub(crate) fn alibis(&self, brokers: usize, since: u64) -> Alibis {
        let is_hung = |id: &i32| {
            let mut failed = self.failed_fetches.iter();
            self.outdated.get(id) > Some(&since) && failed.any(|it| it.0.0 == *id && *it.1 > since)
        };
        let is_reachable = |id: &i32| {
            let cut = self.cut_links.iter();
            cut.filter(|it| it.0.1 == *id && *it.1 > since).count() < 2
        };
        let ids = (FIRST..).take(brokers);
        Alibis {
            not_hung: ids.clone().filter(|id| !is_hung(id)).collect(),
            reachable: ids.filter(is_reachable).collect(),
        }
    }

    /// A committed record with the images before and after it.
    pub(crate) fn record(
        &mut self,
        (before, record, after): (&Image, &Record, &Image),
        settings: &Settings,
        now: u64,
    ) {
        match record {
            Record::Config(_) if !may_act(after, settings) => self.kept_fenced.clear(),
            Record::Config(it) if it.name == SICK_BROKERS => {
                let is_long = |since: &u64| now - since > settings.session_timeout_ms / 2;
                let mut new = listed(after);
                new.retain(|id| !listed(before).contains(id));
                new.retain(|id| self.frozen_since.get(id).is_some_and(is_long));
                self.kept_fenced.extend(new);
            }
            Record::BrokerRegistrationChange(it) if it.fenced < 0 => {
                let id = it.broker_id;
                invariant!(
                    !self.kept_fenced.contains(&id),
                    "{id} is unfenced, but hangs"
                );
            }
            _ => {}
        }
    }
}
