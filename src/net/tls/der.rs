//! Encodes ASN.1 values in DER.

/// A value with its tag and length.
pub(super) fn wrap(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let first = length.iter().position(|byte| *byte != 0);
    let length = &length[first.unwrap_or(length.len() - 1)..];
    let mut out = vec![tag];
    match length {
        [short] if *short < 0x80 => {}
        long => out.push(0x80 | u8::try_from(long.len()).unwrap_or_default()),
    }
    out.extend_from_slice(length);
    out.extend_from_slice(content);
    out
}

#[cfg(test)]
mod tests {
    use super::wrap;

    #[test]
    fn lengths_take_the_fewest_bytes() {
        assert_eq!(wrap(4, &[]), [4, 0]);
        assert_eq!(wrap(4, &[7; 127])[..3], [4, 127, 7]);
        assert_eq!(wrap(4, &[7; 128])[..4], [4, 0x81, 128, 7]);
        assert_eq!(wrap(4, &[7; 256])[..5], [4, 0x82, 1, 0, 7]);
    }
}
