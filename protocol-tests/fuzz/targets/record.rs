//! Decodes the input as the value of a record: valid ones can be printed and encoded, and the
//! result is the same record. `fixtures/*/records/instances.tsv` has values for the corpus.

#![no_main]

use kraftd::records::VersionedRecord;
use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| {
    let Ok(record) = VersionedRecord::decode(bytes) else {
        return;
    };
    let _ = record.record.json(record.version).to_string();
    let written = record.encode().expect("a decoded record fits its version");
    let again = VersionedRecord::decode(&written).expect("encoded bytes are valid");
    // A quota of NaN does not equal itself; its text does.
    assert_eq!(format!("{again:?}"), format!("{record:?}"));
    assert_eq!(again.encode().expect("as before"), written);
});
