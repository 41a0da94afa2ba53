//! Writes and signs certificates of any form, with the keys in `fixtures/jdks/keys.pem`.

use std::sync::{Arc, LazyLock};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::SignatureScheme;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{PrivatePkcs8KeyDer, alg_id};
use rustls::sign::SigningKey;

use crate::pki::{BITS, OCTETS, OID, SEQUENCE, SET, wrap};

pub(super) type Der = Vec<u8>;

pub(super) const HOST: &str = "node1.kafka.test";
pub(super) const CN: &str = "2.5.4.3";
pub(super) const O: &str = "2.5.4.10";
pub(super) const UTF8: u8 = 12;

pub(super) fn seq(parts: &[&[u8]]) -> Der {
    wrap(SEQUENCE, &parts.concat())
}

pub(super) fn oid(text: &str) -> Der {
    let mut numbers = text.split('.').map(|it| it.parse::<u128>().unwrap());
    let first = 40 * numbers.next().unwrap() + numbers.next().unwrap();
    let digits = [first].into_iter().chain(numbers).flat_map(|number| {
        let places = (0..=number.max(1).ilog2() / 7).rev();
        places.map(move |at| (number >> (7 * at)) as u8 & 0x7f | u8::from(at > 0) << 7)
    });
    wrap(OID, &Vec::from_iter(digits))
}

pub(super) fn attribute(id: &str, tag: u8, value: &[u8]) -> Der {
    seq(&[&oid(id), &wrap(tag, value)])
}

/// One part of a name.
pub(super) fn part(id: &str, tag: u8, value: &[u8]) -> Der {
    wrap(SET, &attribute(id, tag, value))
}

/// `CN=common,O=Test`.
pub(super) fn name(common: &str) -> Der {
    seq(&[&part(O, UTF8, b"Test"), &part(CN, UTF8, common.as_bytes())])
}

pub(super) fn bmp(text: &str) -> Der {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub(super) fn dns(host: &str) -> Der {
    wrap(0x82, host.as_bytes())
}

pub(super) fn extension(id: &str, is_critical: bool, value: &[u8]) -> Der {
    let critical: &[u8] = if is_critical { &[1, 1, 0xff] } else { &[] };
    seq(&[&oid(id), critical, &wrap(OCTETS, value)])
}

pub(super) fn pem_text(label: &str, bytes: &[u8]) -> String {
    let text = STANDARD.encode(bytes);
    format!("-----BEGIN {label}----- {text} -----END {label}-----\n")
}

pub(super) struct Key {
    pub(super) private: Der,
    pub(super) public: Der,
    signing: Arc<dyn SigningKey>,
    /// The ways in which it signs, each with its identifier.
    pub(super) schemes: Vec<(SignatureScheme, Der)>,
}

/// Two of RSA, one of P-256 and one of Ed25519.
pub(super) static KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fixtures/jdks/keys.pem");
    let text = std::fs::read_to_string(path).unwrap();
    let key = |der: PrivatePkcs8KeyDer<'static>| {
        let signing = any_supported_type(&der.clone_key().into());
        let signing = signing.unwrap();
        let schemes = [
            (SignatureScheme::RSA_PKCS1_SHA256, alg_id::RSA_PKCS1_SHA256),
            (SignatureScheme::RSA_PKCS1_SHA512, alg_id::RSA_PKCS1_SHA512),
            (SignatureScheme::RSA_PSS_SHA256, alg_id::RSA_PSS_SHA256),
            (SignatureScheme::ECDSA_NISTP256_SHA256, alg_id::ECDSA_SHA256),
            (SignatureScheme::ED25519, alg_id::ED25519),
        ];
        let schemes = schemes
            .iter()
            .filter(|it| signing.choose_scheme(&[it.0]).is_some());
        Key {
            private: der.secret_pkcs8_der().to_vec(),
            public: signing.public_key().unwrap().to_vec(),
            schemes: schemes.map(|it| (it.0, seq(&[&it.1]))).collect(),
            signing: Arc::clone(&signing),
        }
    };
    let keys = PrivatePkcs8KeyDer::pem_slice_iter(text.as_bytes());
    keys.map(|der| key(der.unwrap())).collect()
});

/// The fields of a certificate, each with its tag and length.
#[derive(Clone)]
pub(super) struct Draft {
    pub(super) version: Der,
    pub(super) serial: Der,
    pub(super) algorithm: Der,
    pub(super) issuer: Der,
    pub(super) validity: Der,
    pub(super) subject: Der,
    pub(super) key: Der,
    pub(super) unique_ids: Der,
    pub(super) extensions: Vec<Der>,
    pub(super) signer: (&'static Key, SignatureScheme),
}

impl Draft {
    /// A certificate without extensions, whose key and signer are both the key of P-256.
    pub(super) fn new(subject: Der, issuer: Der) -> Self {
        let key = &KEYS[2];
        Self {
            version: vec![0xa0, 3, 2, 1, 2],
            serial: vec![2, 1, 7],
            algorithm: key.schemes[0].1.clone(),
            issuer,
            validity: seq(&[&wrap(23, b"200101000000Z"), &wrap(24, b"21200101000000Z")]),
            subject,
            key: key.public.clone(),
            unique_ids: Vec::new(),
            extensions: Vec::new(),
            signer: (key, key.schemes[0].0),
        }
    }

    pub(super) fn ca(common: &str, issuer: &str) -> Self {
        let basic = extension("2.5.29.19", true, &seq(&[&[1, 1, 0xff]]));
        Self::new(name(common), name(issuer)).with(basic)
    }

    pub(super) fn with(mut self, extension: Der) -> Self {
        self.extensions.push(extension);
        self
    }

    /// The bytes that the signature covers.
    pub(super) fn body(&self) -> Der {
        let extensions = match self.extensions.is_empty() {
            true => Vec::new(),
            false => wrap(0xa3, &seq(&[&self.extensions.concat()])),
        };
        seq(&[
            &self.version,
            &self.serial,
            &self.algorithm,
            &self.issuer,
            &self.validity,
            &self.subject,
            &self.key,
            &self.unique_ids,
            &extensions,
        ])
    }

    pub(super) fn signature(&self, body: &[u8]) -> Der {
        let signer = self.signer.0.signing.choose_scheme(&[self.signer.1]);
        let signature = signer.unwrap().sign(body).unwrap();
        wrap(BITS, &[&[0], &signature[..]].concat())
    }

    pub(super) fn signed(&self) -> Der {
        let body = self.body();
        seq(&[&body, &self.algorithm, &self.signature(&body)])
    }
}
