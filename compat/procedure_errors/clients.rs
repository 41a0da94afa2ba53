//! Java clients that use the cluster, and later look for everything that it has acknowledged.

use std::fs;
use std::time::Duration;

use super::files::ADMIN;
use super::record::Record;
use super::trial::Trial;
use crate::harness::comes_true;
use crate::harness::security::{GUEST, password};

/// A broker applies a change a moment after the controller has acknowledged it.
const APPLY_MAX: Duration = Duration::from_secs(8);

const QUORUM_IS_CALM: &str = "kraftd quorum";

impl Trial {
    /// Runs a job of the helper JVM at the brokers that serve.
    fn job(&mut self, job: &str, args: &[&str]) -> Result<Vec<String>, String> {
        let serving = self.serving();
        let address = self.cluster.addresses(&serving);
        let result = self
            .cluster
            .driver
            .try_job(&[&[job, &address], args].concat());
        result.map_err(|error| format!("{job} {} fails: {error}", args.join(" ")))
    }

    fn log_in(&mut self, user: &str) {
        let file = self.broker_login(user);
        self.cluster
            .driver
            .job(&["clients", &file.to_string_lossy()]);
    }

    fn serving(&mut self) -> Vec<i32> {
        let mut brokers = self.brokers.clone();
        brokers.retain(|id| self.is_ready(*id));
        brokers
    }

    #[track_caller]
    pub(super) fn work(&mut self) {
        self.try_work().expect("the cluster works");
    }

    /// Gives each serving broker the only replica of a new topic, with messages and a reader.
    fn try_work(&mut self) -> Result<(), String> {
        self.log_in(ADMIN);
        for broker in self.serving() {
            let name = format!("t{}", self.messages.len() + 1);
            self.note(format!("> create {name} on {broker}"));
            self.job("add-reader", &[&name, &password(&name)])?;
            self.job("create-assigned", &[&name, &broker.to_string()])?;
            self.messages.insert(name.clone(), Vec::new());
            self.send(&name)?;
        }
        Ok(())
    }

    fn send(&mut self, topic: &str) -> Result<(), String> {
        let first = self.messages[topic].len();
        let values = [first, first + 1].map(|number| format!("{topic}-{number}"));
        let acknowledged = self.job("send", &[topic, &values[0], &values[1]])?;
        let messages = self.messages.get_mut(topic).expect("a created topic");
        messages.extend(acknowledged);
        Ok(())
    }

    /// What the cluster lacks, or allows although it should not.
    fn harms(&mut self) -> Vec<String> {
        let serving = self.serving();
        if serving != self.brokers {
            return vec![format!("only the brokers {serving:?} serve")];
        }
        let mut losses = Ok(Vec::new());
        comes_true(APPLY_MAX, || {
            losses = self.losses();
            losses.as_ref().is_ok_and(Vec::is_empty)
        });
        match losses {
            Ok(losses) => [losses, self.openings()].concat(),
            Err(error) => vec![error],
        }
    }

    fn losses(&mut self) -> Result<Vec<String>, String> {
        self.log_in(ADMIN);
        let (present, mut losses) = (self.job("rights", &[])?, Vec::new());
        for (name, sent) in self.messages.clone() {
            let mut missing = vec![
                format!("topic {name}"),
                format!("user {name}"),
                format!("ACL User:{name} READ {name}"),
            ];
            missing.retain(|line| !present.contains(line));
            if !missing.is_empty() {
                losses.push(format!("missing: {}", missing.join(", ")));
                continue;
            }
            self.log_in(&name);
            let read = self.job("read", &[&name])?;
            if read != sent {
                losses.push(format!("{name} has {read:?} instead of {sent:?}"));
            }
        }
        Ok(losses)
    }

    /// The controller decides on a creation, and the broker on a read.
    fn openings(&mut self) -> Vec<String> {
        self.log_in(GUEST);
        let tries = [self.job("create", &[GUEST, "1"]), self.job("read", &["t1"])];
        let opening = |(action, result): (&str, Result<_, String>)| match result {
            Ok(_) => Some(format!("a user without rights can {action} a topic")),
            Err(error) => (!error.contains("TopicAuthorizationException")).then_some(error),
        };
        let tries = ["create", "read"].into_iter().zip(tries);
        tries.filter_map(opening).collect()
    }

    /// The folders that brokers have set aside.
    pub(super) fn strays(&self) -> Vec<String> {
        let dirs = self.brokers.iter().map(|id| self.cluster.log_dir(*id));
        let entries = dirs.flat_map(|dir| fs::read_dir(dir).expect("a log directory"));
        let names = entries.map(|entry| entry.expect("an entry").file_name());
        let names = names.map(|name| name.to_string_lossy().into_owned());
        names.filter(|name| name.ends_with("-stray")).collect()
    }

    /// Whether clients notice a harm now, which then needs a cure.
    pub(super) fn is_harmed(&mut self) -> bool {
        let harms = self.harms();
        self.note(format!("harms: {harms:?}, strays: {:?}", self.strays()));
        let is_harmed = !harms.is_empty();
        self.record.passing_harms.extend(harms);
        is_harmed
    }

    /// Whether new work fails now, which then needs a cure.
    pub(super) fn cannot_work(&mut self) -> bool {
        let harm = self.try_work().err();
        let is_harmed = harm.is_some();
        self.record.passing_harms.extend(harm);
        is_harmed
    }

    /// Everything must be there, also after more work, and the quorum must have no finding.
    pub(super) fn conclude(mut self) -> Record {
        let mut harms = self.harms();
        if harms.is_empty() {
            let result = self.try_work().and_then(|()| self.send("t1"));
            harms = result.map_or_else(|error| vec![error], |()| self.harms());
        }
        if harms.is_empty() {
            self.save_profile();
            let finding = self.settled(QUORUM_IS_CALM).err();
            self.record.unexplained.extend(finding);
        }
        self.note(format!("harms: {harms:?}, strays: {:?}", self.strays()));
        self.record.lasting_harms = harms;
        self.record.clone()
    }
}
