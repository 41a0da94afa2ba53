//! Finds a record on disk, for the error about a record that the node cannot replay.

use std::path::Path;

use kraftd_core::types::Offset;
use kraftd_storage::reader::{Item, Source};

/// File and position of the batch with `offset` in the log of `directory`, if it is found.
pub(super) fn find(directory: &Path, offset: Offset) -> Option<String> {
    let source = Source::open(directory).ok()?;
    let mut segments = source.segments.iter();
    let segment = segments.rfind(|segment| segment.offset() <= offset)?;

    let found = source.walk(segment).find_map(|item| match item {
        Ok(Item::Batch { position, batch }) if batch.last_offset() >= offset => {
            Some((position, batch.base_offset()))
        }
        Ok(_) | Err(_) => None,
    });

    let (position, base) = found.filter(|(_, base)| *base <= offset)?;
    Some(format!(
        "{}, in the batch of offset {base} at byte {position}",
        segment.path.display()
    ))
}

#[cfg(test)]
mod tests {
    use kraftd_core::records::batch::BatchBuilder;
    use kraftd_core::records::{NoOpRecord, Record};
    use kraftd_core::types::{Epoch, Timestamp};

    use super::*;

    #[test]
    fn record_has_the_file_and_position_of_its_batch() {
        let directory = tempfile::tempdir().unwrap();
        let mut bytes = Vec::new();
        let mut starts = Vec::new();
        for base in [0, 3, 6] {
            starts.push(bytes.len());
            let mut builder = BatchBuilder::data(Offset(base), Epoch(1), Timestamp(5));
            for _ in 0..3 {
                let record = Record::from(NoOpRecord::default()).at(0);
                builder.push_record(&record).unwrap();
            }
            bytes.extend_from_slice(builder.build().bytes());
        }
        let log = directory.path().join("00000000000000000000.log");
        std::fs::write(&log, &bytes).unwrap();
        let place = find(directory.path(), Offset(4)).expect("the log has it");
        let wanted = format!(
            "{}, in the batch of offset 3 at byte {}",
            log.display(),
            starts[1]
        );
        assert_eq!(place, wanted);
        assert_eq!(find(directory.path(), Offset(9)), None);
    }
}
