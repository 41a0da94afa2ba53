//! A live topic loses a setting only if a client has asked to change that topic's settings. The
//! invariant reads each committed record, so it also sees a deletion that a failover has cut short.

use std::collections::BTreeSet;

use kraftd_core::controller::Request;
use kraftd_core::image::Image;
use kraftd_core::image::configs::TOPIC;
use kraftd_core::records::Record;

#[derive(Default)]
pub(crate) struct Invariant {
    altered: BTreeSet<String>,
}

impl Invariant {
    pub(crate) fn requested(&mut self, request: &Request) {
        match request {
            Request::AlterConfigs(body) => {
                let names = body.resources.iter().map(|named| &named.resource_name);
                self.altered.extend(names.map(ToString::to_string));
            }
            Request::IncrementalAlterConfigs(body) => {
                let names = body.resources.iter().map(|named| &named.resource_name);
                self.altered.extend(names.map(ToString::to_string));
            }
            _ => {}
        }
    }

    pub(crate) fn record(&self, before: &Image, record: &Record) {
        if let Record::Config(setting) = record
            && setting.resource_type == TOPIC
            && setting.value.is_none()
        {
            let name = &setting.resource_name;
            invariant!(
                before.topic_by_name(name).is_none() || self.altered.contains(name),
                "the live topic {name} loses {}",
                setting.name
            );
        }
    }
}
