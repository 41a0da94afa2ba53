//! The client side of SCRAM-SHA-512, with optional invalid proofs.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha512};

const NONCE: &str = "fyko-d2lbbFgONRv9qkxdawL";

pub(super) struct Scram {
    first: String,
}

impl Scram {
    pub(super) fn new(first: &str) -> Self {
        Self {
            first: first.replace("NONCE", NONCE),
        }
    }

    pub(super) fn first(&self) -> Vec<u8> {
        self.first.clone().into_bytes()
    }

    /// The last message; `proof` is `right`, `wrong` or `short`.
    pub(super) fn last(&self, server: &[u8], password: &str, proof: &str) -> Vec<u8> {
        let server = std::str::from_utf8(server).expect("text");
        let field = |name: &str| {
            let found = server.split(',').find_map(|field| field.strip_prefix(name));
            found.unwrap_or_else(|| panic!("{name} is missing: {server}"))
        };
        let salt = STANDARD.decode(field("s=")).expect("base64");
        let iterations = field("i=").parse().expect("a number");
        let mut salted = [0; 64];
        pbkdf2::pbkdf2_hmac::<Sha512>(password.as_bytes(), &salt, iterations, &mut salted);
        let client_key = hmac(&salted, b"Client Key");
        let stored_key = Sha512::digest(&client_key);
        let bare = self.first.match_indices(',').nth(1).expect("a header").0 + 1;
        let (header, bare) = self.first.split_at(bare);
        let last = format!("c={},r={}", STANDARD.encode(header), field("r="));
        let message = format!("{bare},{server},{last}");
        let signature = hmac(&stored_key, message.as_bytes());
        let mut bytes: Vec<u8> = client_key
            .iter()
            .zip(signature)
            .map(|(a, b)| a ^ b)
            .collect();
        match proof {
            "right" => {}
            "wrong" => bytes[0] ^= 1,
            "short" => bytes.truncate(5),
            _ => panic!("no such proof: {proof}"),
        }
        format!("{last},p={}", STANDARD.encode(bytes)).into_bytes()
    }
}

fn hmac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let mut mac = Hmac::<Sha512>::new_from_slice(key).expect("any length");
    mac.update(text);
    mac.finalize().into_bytes().to_vec()
}
