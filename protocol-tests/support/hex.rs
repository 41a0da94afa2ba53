//! Bytes that a test or a fixture gives as text.

/// Decodes hexadecimal digits and ignores all other characters.
pub fn hex(text: &str) -> Vec<u8> {
    let digits = Vec::from_iter(text.chars().filter_map(|digit| digit.to_digit(16)));
    Vec::from_iter(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8))
}
