//! Prepares the inputs of `make fuzz`, which needs DER for that.

use super::der::{self, SEQUENCE, Value};

/// The DER values at the start of `bytes`.
pub(crate) fn split_values(mut bytes: &[u8]) -> Vec<&[u8]> {
    let mut values = Vec::new();
    while let Some((value, rest)) = Value::split(bytes) {
        values.push(value.raw);
        bytes = rest;
    }
    values
}

/// A PKCS12 store without its MAC, which is optional.
#[must_use]
pub fn without_mac(bytes: &[u8]) -> Option<Vec<u8>> {
    let store = der::from_ber(bytes)?;
    let [version, content, _] = Value::parse(&store)?.fields(SEQUENCE)?;
    Some(der::wrap(SEQUENCE, &[version.raw, content.raw].concat()))
}
