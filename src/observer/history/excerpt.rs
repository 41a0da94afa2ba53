//! Images with only the entry that one record changes.
//!
//! The feed finds what a record has changed by comparing two images. With whole images, that takes
//! longer the more topics, configs, ACLs, quotas or users they have.

use kraftd_core::image::{ConfigResource, Image, QuotaEntity, quota_record};
use kraftd_core::records::{ClientQuotaRecord, ConfigRecord, Record};
use kraftd_core::types::Offset;

/// The part of `image` that `record` changes; `None` if the record needs the whole image.
pub(super) fn excerpt(image: &Image, record: &Record) -> Option<Image> {
    let acl = |id| Some(image.acls().by_id().get(&id)?.record(id).into());
    let token = |id: &String| Some(image.tokens().get(id)?.record(id).into());
    let credential = |key| Some(image.scram().get(&key)?.record(&key).into());

    let present_entry: Option<Record> = match record {
        Record::Topic(new) if image.topic_by_name(&new.name).is_none() => {
            return image.topic_config(&new.name).is_none().then(Image::empty);
        }
        Record::Config(set) => Some(present_config(image, set).into()),
        Record::ClientQuota(set) => present_quota(image, set).map(Record::from),
        Record::AccessControlEntry(added) => acl(added.id),
        Record::RemoveAccessControlEntry(removed) => acl(removed.id),
        Record::UserScramCredential(set) => credential((set.name.clone(), set.mechanism)),
        Record::RemoveUserScramCredential(removed) => {
            credential((removed.name.clone(), removed.mechanism))
        }
        Record::DelegationToken(set) => token(&set.token_id),
        Record::RemoveDelegationToken(removed) => token(&removed.token_id),
        _ => return None,
    };

    let mut excerpt = Image::empty();
    if let Some(record) = present_entry {
        excerpt.replay(&record, Offset::ZERO).ok()?;
    }
    Some(excerpt)
}

fn present_config(image: &Image, set: &ConfigRecord) -> ConfigRecord {
    let resource = ConfigResource {
        kind: set.resource_type,
        name: set.resource_name.clone(),
    };
    let value = image.config(&resource).and_then(|all| all.get(&set.name));
    ConfigRecord {
        value: value.map(str::to_owned),
        ..set.clone()
    }
}

/// The entity whose quota a record changes.
pub(super) fn quota_entity(record: &ClientQuotaRecord) -> QuotaEntity {
    let parts = record.entity.iter();
    QuotaEntity::from_iter(parts.map(|part| (part.entity_type.clone(), part.entity_name.clone())))
}

fn present_quota(image: &Image, set: &ClientQuotaRecord) -> Option<ClientQuotaRecord> {
    let entity = quota_entity(set);
    let value = image.quotas().get(&entity)?.get(&set.key)?;
    Some(quota_record(&entity, &set.key, Some(*value)))
}
