//! What a reply says is true in a committed image from the time between request and reply. So an
//! acknowledged change is in the committed log, from which all later images come. No request
//! fails because its rule has made a record that cannot be written or replayed.

use kafka_protocol::messages as km;
use kraftd_core::controller::{Reply, Request};
use kraftd_core::image::{Acl, Image, QuotaEntity};
use kraftd_core::types::{ApiError, ErrorCode, NodeId, PartitionId};

/// The committed images from the arrival of a request to its reply.
struct Images<'a>(&'a [Image]);

impl Images<'_> {
    fn show(&self, claim: &dyn std::fmt::Debug, is_true: impl Fn(&Image) -> bool) {
        invariant!(
            self.0.iter().rev().any(is_true),
            "no committed image shows {claim:?}"
        );
    }
}

pub(crate) fn has_valid_records(request: &Request, reply: &Result<Reply, ApiError>) {
    if let Err(error) = reply {
        let is_about_record = error.message.iter().any(|it| it.contains("record"));
        invariant!(
            error.code != ErrorCode::UnknownServerError || !is_about_record,
            "{error}: {request:?}"
        );
    }
}

pub(crate) fn holds(request: &Request, reply: &Reply, images: &[Image]) {
    let images = Images(images);
    match (request, reply) {
        (Request::CreateTopics(request), Reply::CreateTopics(reply)) if !request.validate_only => {
            created(&images, reply);
        }
        (_, Reply::DeleteTopics(reply)) => {
            for it in reply.responses.iter().filter(|it| it.error_code == 0) {
                images.show(it, |image| image.topic_by_id(it.topic_id).is_none());
            }
        }
        (Request::AlterClientQuotas(request), Reply::AlterClientQuotas(reply))
            if reply.entries.iter().all(|it| it.error_code == 0) && !request.body.validate_only =>
        {
            quotas(&images, &request.body);
        }
        (Request::CreateAcls(request), Reply::CreateAcls(reply)) => acls(&images, request, reply),
        (Request::BrokerRegistration(request), Reply::BrokerRegistration(reply)) => {
            images.show(reply, |image| {
                let broker = image.broker(NodeId(request.broker_id.0));
                let found = broker.map(|it| (it.epoch.0, it.incarnation));
                found == Some((reply.broker_epoch, request.incarnation_id))
            });
        }
        (Request::BrokerHeartbeat(request), Reply::BrokerHeartbeat(reply)) => {
            let id = NodeId(request.broker_id.0);
            images.show(&(request, reply), |image| {
                let found = image.broker(id).map(|it| (it.epoch.0, it.fenced));
                let leads = || image.partitions_with_leader(id).next().is_some();
                found == Some((request.broker_epoch, reply.is_fenced))
                    && !(reply.should_shut_down && leads())
            });
        }
        (Request::UnregisterBroker(request), _) => {
            let id = NodeId(request.broker_id.0);
            // A registration during the steps of the request counts as coming after it.
            let epoch = |image: &Image| image.broker(id).map(|it| it.epoch);
            let first = epoch(&images.0[0]);
            images.show(request, |image| {
                epoch(image).is_none_or(|it| Some(it) != first)
            });
        }
        (Request::ControllerRegistration(request), _) => images.show(request, |image| {
            let found = image.controllers().get(&NodeId(request.controller_id));
            found.is_some_and(|it| it.incarnation == request.incarnation_id)
        }),
        (_, Reply::AllocateProducerIds(reply)) => {
            let end = reply.producer_id_start.0 + i64::from(reply.producer_id_len);
            images.show(reply, |image| image.next_producer_id() == end);
        }
        (Request::ElectLeaders(it), Reply::ElectLeaders(reply)) if it.election_type == 1 => {
            elected(&images, reply)
        }
        (_, Reply::AlterPartition(reply)) => partitions(&images, reply),
        _ => {}
    }
}

fn created(images: &Images<'_>, reply: &km::CreateTopicsResponse) {
    for it in &reply.topics {
        match ErrorCode::of(it.error_code) {
            ErrorCode::None => images.show(it, |image| {
                let topic = image.topic_by_name(&it.name);
                let found = topic.map(|topic| (topic.id(), topic.partition_count() as i32));
                found == Some((it.topic_id, it.num_partitions))
            }),
            ErrorCode::TopicAlreadyExists => {
                images.show(it, |image| image.topic_by_name(&it.name).is_some());
            }
            _ => {}
        }
    }
}

/// As in Kafka, an unclean election also succeeds with a change that brings no leader.
fn elected(images: &Images<'_>, reply: &km::ElectLeadersResponse) {
    for topic in &reply.replica_election_results {
        for it in &topic.partition_result {
            let state = |image: &Image| {
                let found = image
                    .topic_by_name(&topic.topic)?
                    .partition(PartitionId(it.partition_id))?;
                Some((found.leader(), found.partition_epoch()))
            };
            images.show(it, |image| match ErrorCode::of(it.error_code) {
                ErrorCode::None => state(image) != state(&images.0[0]),
                ErrorCode::ElectionNotNeeded => state(image).is_some_and(|it| it.0 >= 0),
                ErrorCode::EligibleLeadersNotAvailable => state(image).is_some_and(|it| it.0 < 0),
                code => code == ErrorCode::UnknownTopicOrPartition,
            });
        }
    }
}

fn quotas(images: &Images<'_>, request: &km::AlterClientQuotasRequest) {
    for entry in &request.entries {
        let parts = entry.entity.iter().map(|it| {
            let name = it.entity_name.as_ref().map(ToString::to_string);
            (it.entity_type.to_string(), name)
        });
        let entity: QuotaEntity = parts.collect();
        for op in &entry.ops {
            images.show(entry, |image| {
                let values = image.quotas().get(&entity);
                let found = values.and_then(|values| values.get(op.key.as_str()));
                found.copied() == (!op.remove).then_some(op.value)
            });
        }
    }
}

fn acls(images: &Images<'_>, request: &km::CreateAclsRequest, reply: &km::CreateAclsResponse) {
    let results = request.creations.iter().zip(&reply.results);
    for (it, _) in results.filter(|(_, result)| result.error_code == 0) {
        let acl = Acl {
            resource_type: it.resource_type,
            resource_name: it.resource_name.to_string(),
            pattern_type: it.resource_pattern_type,
            principal: it.principal.to_string(),
            host: it.host.to_string(),
            operation: it.operation,
            permission_type: it.permission_type,
        };
        images.show(&acl, |image| image.acls().contains(&acl));
    }
}

fn partitions(images: &Images<'_>, reply: &km::AlterPartitionResponse) {
    for topic in &reply.topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0) {
            images.show(it, |image| {
                let topic = image.topic_by_id(topic.topic_id);
                let found =
                    topic.and_then(|topic| topic.partition(PartitionId(it.partition_index)));
                found.is_some_and(|found| {
                    let epochs = (found.leader_epoch(), found.partition_epoch());
                    epochs == (it.leader_epoch, it.partition_epoch)
                        && found.leader() == it.leader_id.0
                        && it.isr.iter().map(|id| &id.0).eq(found.isr())
                })
            });
        }
    }
}
