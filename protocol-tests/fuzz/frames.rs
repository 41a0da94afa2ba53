//! Frames of Kafka's protocol. An input is a request, and also the key and the version of an API
//! with the body of a response.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use kafka_protocol::messages::ApiKey;
use kraftd_core::controller::Settings;
use kraftd_network::wire::fuzz;
use kraftd_test_support::hex;

use crate::fixtures::{list, path, rows};

/// Keeps the frequent frames from crowding out the others.
const SEEDS_OF_A_KIND: usize = 6;

/// The recorded traffic, and the requests of the recorded answers with a header.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let tables = |folder| {
        let files = list(&path(folder))
            .into_iter()
            .map(|it| it.display().to_string());
        files
            .filter(|it| it.ends_with(".tsv"))
            .flat_map(|it| rows(&it))
    };
    let api = |name: &str, version: &str| {
        let key = ApiKey::iter().find(|it| format!("{it:?}") == name)?;
        let version: i16 = version.parse().ok()?;
        Some((
            key,
            version,
            [(key as i16).to_be_bytes(), version.to_be_bytes()].concat(),
        ))
    };
    let traffic = tables("3.9.2/traffic")
        .chain(tables("4.4.0/traffic"))
        .filter_map(|row| {
            let ((key, version, start), frame) = (api(row.get(4)?, &row[5])?, hex(&row[7]));
            let header = 4 + usize::from(key.response_header_version(version) > 0);
            let is_request = row[3] == ">";
            let seed = if is_request {
                frame
            } else {
                [&start, &frame[header..]].concat()
            };
            Some((is_request, seed))
        });
    let requests = tables("4.4.0/answers").filter_map(|row| {
        let (key, version, start) = api(row.get(1)?, row.get(2)?)?;
        let header = vec![0; 6 + usize::from(key.request_header_version(version) > 1)];
        Some((true, [start, header, hex(row.get(5)?)].concat()))
    });
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    for (is_request, seed) in traffic.chain(requests) {
        let kind = kinds.entry((is_request, seed[..4].to_vec())).or_default();
        if kind.len() < SEEDS_OF_A_KIND && kind.iter().all(|it: &Vec<u8>| it.len() != seed.len()) {
            kind.push(seed);
        }
    }
    kinds.into_values().flatten().collect()
}

pub(crate) fn run(bytes: &[u8]) -> bool {
    static SETTINGS: LazyLock<Settings> = LazyLock::new(Settings::default);
    let [a, b, c, d, ..] = *bytes else {
        return false;
    };
    let (key, version) = (i16::from_be_bytes([a, b]), i16::from_be_bytes([c, d]));
    let bytes = Bytes::copy_from_slice(bytes);
    fuzz::response(key, version, bytes.slice(4..)) | fuzz::request(bytes, &SETTINGS)
}
