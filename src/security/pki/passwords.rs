//! Password-based encryption and integrity of keystores and keys: PBES2 (RFC 8018), and the older
//! ciphers and the MAC of PKCS#12 (RFC 7292).

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt as _, InnerIvInit as _, KeyInit};
use hmac::digest::Digest;
use hmac::digest::block_api::BlockSizeUser;
use hmac::{Mac as _, SimpleHmac};
use pkcs8::PrivateKeyInfoRef;
use pkcs8::der::Decode as _;
use pkcs8::pkcs5::pbes2;
use sha1::Sha1;

use super::der::{self, OCTETS, SEQUENCE, Value};
use super::error::DecryptError;

/// The most rounds of a key derivation. More would block a start for too long, and a fuzzer would
/// do little else.
const ITERATIONS_MAX: u32 = if cfg!(fuzzing) { 16 } else { 1_000_000 };

/// The limit on the product of scrypt's three parameters. It stands for up to 1 GiB of memory.
const SCRYPT_COST_MAX: u128 = 8 * ITERATIONS_MAX.next_power_of_two() as u128;

/// The ids that tell the key derivation of PKCS#12 to derive a cipher key, an IV or a MAC key.
const PURPOSE_KEY: u8 = 1;
const PURPOSE_IV: u8 = 2;
const PURPOSE_MAC: u8 = 3;

/// A decryption function, which takes a key, an IV and the encrypted bytes.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// Decrypts a PKCS#8 key.
pub(crate) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, DecryptError> {
    let fields = Value::parse(encrypted).and_then(|value| value.fields(SEQUENCE));
    let [algorithm, bytes] = fields.ok_or(DecryptError::Damaged)?;
    let bytes = bytes.of(OCTETS).ok_or(DecryptError::Damaged)?;
    let key = decrypt(algorithm, bytes, password)?;
    // A wrong password can yield bytes with valid padding.
    PrivateKeyInfoRef::try_from(&key[..]).map_err(|_| DecryptError::Password)?;
    Ok(key)
}

/// Decrypts an ASN.1 value, and returns it in DER.
pub(super) fn decrypt(
    algorithm: Value<'_>,
    bytes: &[u8],
    password: &str,
) -> Result<Vec<u8>, DecryptError> {
    let Some((id, Some(parameters))) = algorithm.algorithm() else {
        return Err(DecryptError::Damaged);
    };
    let (cipher, key_bytes): (Cipher, _) = match id.as_str() {
        "1.2.840.113549.1.5.13" => return decrypt_pbes2(parameters, bytes, password),
        "1.2.840.113549.1.12.1.3" => (decrypt_cbc::<des::TdesEde3>, 24),
        "1.2.840.113549.1.12.1.5" => (decrypt_cbc::<rc2::Rc2>, 16),
        "1.2.840.113549.1.12.1.6" => (decrypt_cbc::<rc2::Rc2>, 5),
        _ => return Err(DecryptError::Unsupported),
    };

    let [salt, rounds] = parameters.fields(SEQUENCE).ok_or(DecryptError::Damaged)?;
    let salt = salt.of(OCTETS).ok_or(DecryptError::Damaged)?;
    let rounds = iterations(rounds)?;

    let plain = password_encodings(password).find_map(|password| {
        let derive = |purpose, length| derive::<Sha1>(&password, salt, rounds, purpose, length);
        der::from_ber(&cipher(
            &derive(PURPOSE_KEY, key_bytes),
            &derive(PURPOSE_IV, 8),
            bytes,
        )?)
    });
    plain.ok_or(DecryptError::Password)
}

fn decrypt_pbes2(
    parameters: Value<'_>,
    bytes: &[u8],
    password: &str,
) -> Result<Vec<u8>, DecryptError> {
    let parameters = pbes2::Parameters::from_der(parameters.raw);
    let parameters = parameters.map_err(|_| DecryptError::Unsupported)?;
    if !is_within_cost_limit(&parameters.kdf) {
        return Err(DecryptError::Unsupported);
    }

    let plain = parameters.decrypt(password, bytes).ok();
    let value = plain.and_then(|plain| der::from_ber(&plain));
    value.ok_or(DecryptError::Password)
}

fn is_within_cost_limit(derivation: &pbes2::Kdf) -> bool {
    match derivation {
        pbes2::Kdf::Pbkdf2(pbkdf2) => pbkdf2.iteration_count <= ITERATIONS_MAX,
        pbes2::Kdf::Scrypt(scrypt) => {
            let cost = u128::from(scrypt.cost_parameter)
                * u128::from(scrypt.block_size)
                * u128::from(scrypt.parallelization);
            scrypt.cost_parameter > 1 && (1..=SCRYPT_COST_MAX).contains(&cost)
        }
        _ => false,
    }
}

fn decrypt_cbc<C: BlockCipherDecrypt + KeyInit>(
    key: &[u8],
    iv: &[u8],
    bytes: &[u8],
) -> Option<Vec<u8>> {
    let cipher = cbc::Decryptor::inner_iv_slice_init(C::new_from_slice(key).ok()?, iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(bytes).ok()
}

/// Checks `bytes` against `SEQUENCE { SEQUENCE { hash, MAC }, salt, iterations or nothing }`.
pub(super) fn check_mac(mac: Value<'_>, bytes: &[u8], password: &str) -> Result<(), DecryptError> {
    let read = || {
        let [digest, salt, rounds] = mac.optional([SEQUENCE, OCTETS, der::INTEGER])?;
        let [hash, expected] = digest?.fields(SEQUENCE)?;
        let (hash, _) = hash.algorithm()?;
        Some((hash, expected.of(OCTETS)?, salt?.content, rounds))
    };
    let (hash, expected, salt, rounds) = read().ok_or(DecryptError::Damaged)?;
    let rounds = rounds.map_or(Ok(1), iterations)?;

    let compute = match hash.as_str() {
        "1.3.14.3.2.26" => compute_mac::<Sha1>,
        "2.16.840.1.101.3.4.2.1" => compute_mac::<sha2::Sha256>,
        "2.16.840.1.101.3.4.2.2" => compute_mac::<sha2::Sha384>,
        "2.16.840.1.101.3.4.2.3" => compute_mac::<sha2::Sha512>,
        "2.16.840.1.101.3.4.2.4" => compute_mac::<sha2::Sha224>,
        "2.16.840.1.101.3.4.2.5" => compute_mac::<sha2::Sha512_224>,
        "2.16.840.1.101.3.4.2.6" => compute_mac::<sha2::Sha512_256>,
        _ => return Err(DecryptError::Unsupported),
    };

    let fits = password_encodings(password)
        .any(|encoded| compute(&encoded, salt, rounds, bytes) == expected);
    fits.then_some(()).ok_or(DecryptError::Password)
}

fn compute_mac<D: Digest + BlockSizeUser>(
    password: &[u8],
    salt: &[u8],
    rounds: u32,
    bytes: &[u8],
) -> Vec<u8> {
    let key = derive::<D>(
        password,
        salt,
        rounds,
        PURPOSE_MAC,
        <D as Digest>::output_size(),
    );
    let mac = SimpleHmac::<D>::new_from_slice(&key).expect("HMAC takes keys of any length");
    mac.chain_update(bytes).finalize().into_bytes().to_vec()
}

fn iterations(value: Value<'_>) -> Result<u32, DecryptError> {
    match value.number() {
        None | Some(0) => Err(DecryptError::Damaged),
        Some(rounds @ ..=ITERATIONS_MAX) => Ok(rounds),
        Some(_) => Err(DecryptError::Unsupported),
    }
}

/// A password in UTF-16 with a zero at its end. Some tools omit the zero of an empty password.
fn password_encodings(password: &str) -> impl Iterator<Item = Vec<u8>> {
    let units = password.encode_utf16().chain([0]);
    let usual = units.flat_map(u16::to_be_bytes).collect();
    [usual]
        .into_iter()
        .chain(password.is_empty().then(Vec::new))
}

/// Derives `length` bytes from a password, as PKCS#12 specifies (RFC 7292, appendix B.2).
fn derive<D: Digest + BlockSizeUser>(
    password: &[u8],
    salt: &[u8],
    rounds: u32,
    purpose: u8,
    length: usize,
) -> Vec<u8> {
    let block = D::block_size();
    let fill = |bytes: &[u8]| -> Vec<u8> {
        let length = bytes.len().next_multiple_of(block);
        bytes.iter().copied().cycle().take(length).collect()
    };

    let mut input = [fill(salt), fill(password)].concat();
    let mut output = Vec::new();
    while output.len() < length {
        let mut hash = D::digest([&vec![purpose; block][..], &input].concat());
        for _ in 1..rounds {
            hash = D::digest(&hash);
        }
        output.extend_from_slice(&hash);

        // Each block of the input is a big-endian number, to which the hash and 1 are added.
        let addend = fill(&hash);
        for number in input.chunks_mut(block) {
            let mut carry = 1;
            for (byte, other) in number.iter_mut().zip(&addend).rev() {
                [carry, *byte] =
                    (u16::from(*byte) + u16::from(*other) + u16::from(carry)).to_be_bytes();
            }
        }
    }

    output.truncate(length);
    output
}
