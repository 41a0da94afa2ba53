//! Backups, which `fsck` unpacks and verifies. An input is the archive before compression, so it
//! also covers each file of a log directory. Its checksums are corrected first.

use std::io::{self, Write as _};

use flate2::Compression;
use flate2::write::GzEncoder;
use kraftd::cli::fsck::{SOUND, fsck};
use kraftd_core::records::batch::{PeekResult, peek};
use kraftd_core::types::Offset;
use kraftd_storage::backup::archive::with_unpacked;
use kraftd_storage::backup::rebuild::Quorum;

use crate::fixtures::{list, path};

const BLOCK: usize = 512;

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut all = list(&path("4.4.0/formatted"));
    all.extend(list(&path("kraftd")));
    all.extend(["4.4.0/full/aborted-open", "4.4.0/lived/dynamic-killed"].map(path));
    let pack = |folder| {
        let mut archive = tar::Builder::new(Vec::new());
        archive.sparse(false);
        archive.append_dir_all("", folder).unwrap();
        archive.into_inner().unwrap()
    };
    all.into_iter().map(pack).collect()
}

/// Corrects the checksums of the headers in an archive, and of the batches in its files.
fn correct(mut rest: &mut [u8]) -> Option<()> {
    loop {
        let (block, after) = rest.split_at_mut_checked(BLOCK)?;
        let mut header = tar::Header::from_byte_slice(block).clone();
        let size = usize::try_from(header.entry_size().ok()?).ok()?;
        header.set_cksum();
        block.copy_from_slice(header.as_bytes());
        let mut file;
        (file, rest) = after.split_at_mut_checked(size.checked_next_multiple_of(BLOCK)?)?;
        while let PeekResult::Batch(header) = peek(file) {
            let batch;
            (batch, file) = file.split_at_mut(header.size());
            let checksum = crc32c::crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        }
    }
}

pub(crate) fn run(bytes: &[u8]) -> bool {
    let mut archive = bytes.to_vec();
    correct(&mut archive);
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut gzip = GzEncoder::new(&file, Compression::none());
    gzip.write_all(&archive).unwrap();
    gzip.finish().unwrap();
    let verdict = with_unpacked(file.path(), |folder| {
        let _ = Quorum::read(folder, Offset(i64::MAX - 1));
        fsck(
            folder.path,
            bytes.len().is_multiple_of(2),
            &mut |_, _| {},
            &mut io::sink(),
        )
    });
    verdict.is_ok_and(|code| code == SOUND)
}
