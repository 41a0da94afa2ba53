//! Random texts for nonces and salts, in the form that Kafka gives them.

use sha2::{Digest, Sha256};
use uuid::Uuid;

/// Bytes with at least 128 bits of entropy, for keys that live as long as the process.
pub(super) fn bytes() -> [u8; 32] {
    // A random uuid has 122 random bits, from the system's generator.
    let mut hash = Sha256::new();
    for _ in 0..3 {
        hash.update(Uuid::new_v4());
    }
    hash.finalize().into()
}

/// Writes 130 of `bits` as a number in base 36, as Java's `BigInteger` does.
pub(super) fn to_base36(bits: [u8; 32]) -> String {
    const HALF: u32 = 65;
    let (first, rest) = bits.split_at(16);
    let half = |bytes: &[u8]| {
        let whole = bytes
            .iter()
            .fold(0, |sum, byte| sum << 8 | u128::from(*byte));
        whole >> (u128::BITS - HALF)
    };
    let mut high = half(first);
    let mut low = half(rest);

    let mut digits = Vec::new();
    while (high, low) != (0, 0) || digits.is_empty() {
        low |= (high % 36) << HALF;
        high /= 36;
        digits.push(b"0123456789abcdefghijklmnopqrstuvwxyz"[(low % 36) as usize]);
        low /= 36;
    }
    digits.iter().rev().copied().map(char::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_number_in_base_36() {
        // java: BigInteger.ONE.shiftLeft(130).subtract(BigInteger.ONE).toString(36)
        assert_eq!(to_base36([0xff; 32]), "1omfro7zwmumr3umxudzyj6scf");
        assert_eq!(to_base36([0; 32]), "0");
        assert_ne!(to_base36(bytes()), to_base36(bytes()));
    }
}
