//! The request versions that Kafka 4.0 removed (KIP-896), and that a broker of 3.9 still forwards.
//!
//! `kafka-protocol` lacks them. So a request is rewritten as the oldest version that the library
//! has, and its response is rewritten back. None of these versions is flexible.
//!
//! | API | versions | difference from the library's oldest version |
//! |---|---|---|
//! | CreateTopics | 0, 1 | no throttle time; version 0 lacks `validate_only` and error messages |
//! | DeleteTopics | 0 | no throttle time |
//! | CreateAcls, DeleteAcls | 0 | no pattern type |
//! | CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken | 0 | none |

use anyhow::Context as _;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ApiKey;

use super::api_table::Api;
use super::check::CheckedBody;

/// The only pattern type before KIP-290. A filter of version 0 must not match prefixed ACLs either.
const LITERAL_PATTERN_TYPE: u8 = 3;

const INT8_BYTES: usize = 1;
const INT16_BYTES: usize = 2;
const INT32_BYTES: usize = 4;

/// The body of a request in the version that [`Api::codec_version`] gives.
pub(crate) fn upgrade_request(
    api: &Api,
    version: i16,
    body: CheckedBody,
) -> anyhow::Result<CheckedBody> {
    if version >= api.min {
        return Ok(body);
    }

    let mut copier = FieldCopier::new(body.into_bytes());
    match ApiKey::try_from(api.key) {
        Ok(ApiKey::CreateTopics) if version == 0 => {
            copier.copy_rest();
            let validate_only = false;
            copier.output.put_u8(validate_only.into());
        }
        // An ACL and a filter have the same fields.
        Ok(ApiKey::CreateAcls | ApiKey::DeleteAcls) => {
            for _ in 0..copier.copy_count()? {
                copier.copy_acl_resource()?;
                copier.output.put_u8(LITERAL_PATTERN_TYPE);
                copier.copy_acl_entry()?;
            }
        }
        _ => copier.copy_rest(),
    }

    // The caller has applied the limit of items to the original.
    let upgraded = copier.output.freeze();
    Ok(api.shape.check_body(&upgraded, api.min, usize::MAX)?)
}

/// The body of a response in an old `version`, from the body in the library's oldest version.
pub(crate) fn downgrade_response(api: &Api, version: i16, body: Bytes) -> anyhow::Result<BytesMut> {
    let mut copier = FieldCopier::new(body);

    match ApiKey::try_from(api.key) {
        Ok(ApiKey::CreateTopics) if version == 0 => {
            // Each topic keeps its name and its error code.
            let _throttle_time = copier.take(INT32_BYTES)?;
            for _ in 0..copier.copy_count()? {
                copier.copy_string()?;
                copier.copy(INT16_BYTES)?;
                let _error_message = copier.take_string()?;
            }
        }
        Ok(ApiKey::CreateTopics | ApiKey::DeleteTopics) => {
            let _throttle_time = copier.take(INT32_BYTES)?;
            copier.copy_rest();
        }
        Ok(ApiKey::DeleteAcls) => {
            // The throttle time, then the result of each filter with the ACLs that it has matched.
            copier.copy(INT32_BYTES)?;
            for _ in 0..copier.copy_count()? {
                copier.copy_error()?;
                for _ in 0..copier.copy_count()? {
                    copier.copy_error()?;
                    copier.copy_acl_resource()?;
                    let _pattern_type = copier.take(INT8_BYTES)?;
                    copier.copy_acl_entry()?;
                }
            }
        }
        _ => copier.copy_rest(),
    }

    Ok(copier.output)
}

/// Copies a message field by field.
struct FieldCopier {
    input: Bytes,
    output: BytesMut,
}

impl FieldCopier {
    fn new(input: Bytes) -> Self {
        let output = BytesMut::with_capacity(input.len());
        Self { input, output }
    }

    fn take(&mut self, length: usize) -> anyhow::Result<Bytes> {
        anyhow::ensure!(length <= self.input.len(), "the message is truncated");
        Ok(self.input.split_to(length))
    }

    /// Takes a string together with its length, which is -1 for null.
    fn take_string(&mut self) -> anyhow::Result<Bytes> {
        let prefix = self.input.first_chunk().context("a string is truncated")?;
        let length = usize::try_from(i16::from_be_bytes(*prefix)).unwrap_or(0);
        self.take(INT16_BYTES + length)
    }

    fn copy(&mut self, length: usize) -> anyhow::Result<()> {
        let bytes = self.take(length)?;
        self.output.put(bytes);
        Ok(())
    }

    fn copy_rest(&mut self) {
        self.output.put(std::mem::take(&mut self.input));
    }

    fn copy_string(&mut self) -> anyhow::Result<()> {
        let string = self.take_string()?;
        self.output.put(string);
        Ok(())
    }

    /// Copies the length of an array, and returns it.
    fn copy_count(&mut self) -> anyhow::Result<i32> {
        let count = self.take(INT32_BYTES)?.get_i32();
        self.output.put_i32(count);
        Ok(count)
    }

    /// Copies an error code and its message.
    fn copy_error(&mut self) -> anyhow::Result<()> {
        self.copy(INT16_BYTES)?;
        self.copy_string()
    }

    /// Copies the fields of an ACL before its pattern type: resource type and resource name.
    fn copy_acl_resource(&mut self) -> anyhow::Result<()> {
        self.copy(INT8_BYTES)?;
        self.copy_string()
    }

    /// Copies the fields after the pattern type: principal, host, operation and permission type.
    fn copy_acl_entry(&mut self) -> anyhow::Result<()> {
        self.copy_string()?;
        self.copy_string()?;
        self.copy(2 * INT8_BYTES)
    }
}
