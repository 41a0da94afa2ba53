//! The requests of clients: numbered writes, and an administrator who changes the topics of the
//! model brokers. `world/clients.rs` sends them, and random requests.

pub(crate) mod admin;
pub(crate) mod phantoms;
pub(crate) mod reader;
pub(crate) mod remedies;
mod security;

use kafka_protocol::messages::{self as km, alter_client_quotas_request as quota};
use kafka_protocol::protocol::StrBytes;
use kraftd_core::controller::Request;
use kraftd_core::controller::configs::quotas::AlterClientQuotas;

/// Sets the quotas of `count` users to numbers from `first` on: one record each, at any level.
pub(crate) fn write(first: u64, count: u64) -> Request {
    let entries = (0..count).map(|at| {
        let user = quota::EntityData::default()
            .with_entity_type(StrBytes::from_static_str("user"))
            .with_entity_name(Some(StrBytes::from_string(format!("u{at}"))));
        let op = quota::OpData::default()
            .with_key(StrBytes::from_static_str("producer_byte_rate"))
            .with_value((first + at) as f64);
        let entry = quota::EntryData::default().with_entity(vec![user]);
        entry.with_ops(vec![op])
    });
    Request::AlterClientQuotas(AlterClientQuotas {
        body: km::AlterClientQuotasRequest::default().with_entries(entries.collect()),
        unknown_hosts: [].into(),
    })
}
