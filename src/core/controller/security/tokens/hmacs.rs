//! Finds tokens by their HMAC.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha512;

use super::TokenSecret;
use crate::image::{DelegationToken, OrderedMap};

const HMAC_BYTES: usize = 64;

/// Computes the HMAC-SHA-512 of the token id under the secret key.
pub(super) fn hmac(secret: &TokenSecret, id: &str) -> [u8; HMAC_BYTES] {
    let mut mac =
        Hmac::<Sha512>::new_from_slice(secret.0.as_bytes()).expect("HMAC takes keys of any length");
    mac.update(id.as_bytes());
    mac.finalize().into_bytes().into()
}

/// The password of a token: its HMAC in base64.
#[must_use]
pub fn password(secret: &TokenSecret, id: &str) -> String {
    STANDARD.encode(hmac(secret, id))
}

/// An index from HMAC to token id, which is updated only when a request needs it.
#[derive(Default)]
pub(super) struct HmacIndex {
    token_ids_by_hmac: BTreeMap<[u8; HMAC_BYTES], String>,
    /// The tokens that the index contained after its last update.
    indexed_tokens: Tokens,
}

type Tokens = OrderedMap<String, Arc<DelegationToken>>;

impl HmacIndex {
    /// Returns the id and the token that have this HMAC. If the HMAC is not in the index, the index
    /// is updated first, which costs nothing while the tokens are unchanged.
    pub(super) fn find<'a>(
        &mut self,
        secret: &TokenSecret,
        tokens: &'a Tokens,
        hmac: &[u8],
    ) -> Option<(String, &'a DelegationToken)> {
        let wanted_hmac = <[u8; HMAC_BYTES]>::try_from(hmac).ok()?;
        if !self.token_ids_by_hmac.contains_key(&wanted_hmac) {
            self.update(secret, tokens);
        }
        let id = self.token_ids_by_hmac.get(&wanted_hmac)?;
        Some((id.clone(), tokens.get(id)?))
    }

    /// Adds new tokens to the index and removes deleted tokens. Returns how many HMACs it computed.
    fn update(&mut self, secret: &TokenSecret, tokens: &Tokens) -> usize {
        let mut computed_count = 0;
        let mut hmac_of = |id: &str| {
            computed_count += 1;
            hmac(secret, id)
        };

        // The old and the new token map share their unchanged chunks, so only the other chunks are
        // compared.
        for (id, _) in self.indexed_tokens.unshared(tokens) {
            if !tokens.contains_key(id) {
                self.token_ids_by_hmac.remove(&hmac_of(id));
            }
        }
        for (id, _) in tokens.unshared(&self.indexed_tokens) {
            if !self.indexed_tokens.contains_key(id) {
                self.token_ids_by_hmac.insert(hmac_of(id), id.clone());
            }
        }
        self.indexed_tokens = tokens.clone();
        computed_count
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Timestamp;

    fn token() -> Arc<DelegationToken> {
        Arc::new(DelegationToken {
            owner: "User:a".into(),
            requester: "User:a".into(),
            renewers: Vec::new(),
            issued_at: Timestamp(0),
            max_expires_at: Timestamp(9),
            expires_at: Timestamp(9),
        })
    }

    #[test]
    fn only_hmacs_of_changed_tokens_are_computed() {
        let secret = TokenSecret::new("not-a-secret").unwrap();
        let of =
            |numbers: std::ops::Range<u32>| numbers.map(|number| (format!("{number:05}"), token()));
        let mut tokens: Tokens = of(0..1_000).collect();
        let mut hmacs = HmacIndex::default();
        assert_eq!(hmacs.update(&secret, &tokens), 1_000);
        assert_eq!(hmacs.update(&secret, &tokens), 0);
        assert!(hmacs.find(&secret, &tokens, &[7; HMAC_BYTES]).is_none());
        assert_eq!(hmacs.indexed_tokens.unshared(&tokens).count(), 0);

        // One token is new, one is renewed (with the same HMAC), and one is deleted.
        let before = tokens.clone();
        for (id, token) in of(1_000..1_001).chain(of(5..6)) {
            tokens.insert(id, token);
        }
        tokens.remove("00500");
        let found = |hmacs: &mut HmacIndex, tokens: &Tokens, id: &str| {
            let found = hmacs.find(&secret, tokens, &hmac(&secret, id));
            found.map(|(id, _)| id)
        };
        assert_eq!(found(&mut hmacs, &tokens, "00500"), None);
        assert_eq!(hmacs.update(&secret, &tokens), 2);
        assert_eq!(found(&mut hmacs, &tokens, "01000").unwrap(), "01000");
        assert_eq!(found(&mut hmacs, &tokens, "00500"), None);
        assert_eq!(hmacs.token_ids_by_hmac.len(), tokens.len());
        // An earlier state, as after the loss of uncommitted records.
        assert_eq!(hmacs.update(&secret, &before), 2);
        assert_eq!(found(&mut hmacs, &before, "00500").unwrap(), "00500");
        assert_eq!(hmacs.token_ids_by_hmac.len(), before.len());
    }
}
