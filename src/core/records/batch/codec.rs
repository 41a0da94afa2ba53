//! Decompression of records with limits.
//!
//! Controllers do not compress batches, but Kafka's loader reads compressed ones. It reads one
//! record at a time, and none may be larger than the whole compressed batch. Here the total size is
//! limited, too.

// For slices: this module does no IO.
use std::io::Read;

use bytes::Bytes;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

use super::{BATCH_BYTES_LIMIT, BatchFault};

/// The largest zstd window that every decoder must support (RFC 8878, section 3.1.1.1.2).
const ZSTD_WINDOW_BYTES_MAX: usize = 8 << 20;
/// The most zstd frames in one batch. Kafka writes one.
const ZSTD_FRAMES_MAX: usize = 1000;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The start of `snappy-java` streams, followed by two version numbers of four bytes.
const XERIAL_MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
const XERIAL_HEADER_BYTES: usize = 16;

/// The compression of a batch: the lowest three bits of its attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Codec {
    /// No compression.
    None,
    /// gzip, as members of RFC 1952.
    Gzip,
    /// Snappy, as the stream of `snappy-java` or as one raw block.
    Snappy,
    /// LZ4, in its frame format.
    Lz4,
    /// Zstandard, as frames of RFC 8878.
    Zstd,
}

impl Codec {
    pub(super) const fn of(attributes: i16) -> Option<Self> {
        Some(match attributes & super::ATTRIBUTE_COMPRESSION {
            0 => Self::None,
            1 => Self::Gzip,
            2 => Self::Snappy,
            3 => Self::Lz4,
            4 => Self::Zstd,
            _ => return None,
        })
    }

    /// Kafka's name of the codec.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// Decompresses the records of a batch.
    ///
    /// # Errors
    /// If `body` is malformed or has more than [`BATCH_BYTES_LIMIT`] bytes.
    pub(super) fn decompress(self, body: Bytes) -> Result<Bytes, BatchFault> {
        let mut out = Output {
            codec: self,
            bytes: Vec::new(),
        };
        match self {
            Self::None => return Ok(body),
            Self::Gzip => out.read(flate2::read::MultiGzDecoder::new(&*body))?,
            Self::Lz4 => out.read(lz4_flex::frame::FrameDecoder::new(&*body))?,
            Self::Snappy => out.snappy(&body)?,
            Self::Zstd => out.zstd(&body)?,
        }
        Ok(Bytes::from(out.bytes))
    }
}

/// The decompressed bytes.
struct Output {
    codec: Codec,
    bytes: Vec<u8>,
}

impl Output {
    const fn bad(&self) -> BatchFault {
        BatchFault::Codec(self.codec)
    }

    /// How many more bytes the output may take.
    const fn remaining(&self) -> usize {
        BATCH_BYTES_LIMIT.saturating_sub(self.bytes.len())
    }

    fn read(&mut self, input: impl Read) -> Result<(), BatchFault> {
        let limit = self.remaining() as u64 + 1;
        input
            .take(limit)
            .read_to_end(&mut self.bytes)
            .map_err(|_| self.bad())?;
        if self.bytes.len() > BATCH_BYTES_LIMIT {
            return Err(BatchFault::Inflated(self.codec));
        }
        Ok(())
    }

    fn snappy(&mut self, body: &[u8]) -> Result<(), BatchFault> {
        if !body.starts_with(&XERIAL_MAGIC) {
            return self.snappy_block(body);
        }
        let mut rest = body;
        while !rest.is_empty() {
            // Concatenated streams have several headers.
            if rest.starts_with(&XERIAL_MAGIC) {
                rest = rest.get(XERIAL_HEADER_BYTES..).ok_or_else(|| self.bad())?;
                continue;
            }
            let (length, blocks) = rest.split_first_chunk().ok_or_else(|| self.bad())?;
            let length = u32::from_be_bytes(*length) as usize;
            let (block, after) = blocks.split_at_checked(length).ok_or_else(|| self.bad())?;
            self.snappy_block(block)?;
            rest = after;
        }
        Ok(())
    }

    fn snappy_block(&mut self, block: &[u8]) -> Result<(), BatchFault> {
        let bytes = snap::raw::decompress_len(block).map_err(|_| self.bad())?;
        if bytes > self.remaining() {
            return Err(BatchFault::Inflated(self.codec));
        }
        // The maximal compression is 64 bytes to 3.
        if bytes > block.len().saturating_mul(22) {
            return Err(self.bad());
        }
        let start = self.bytes.len();
        self.bytes.resize(start + bytes, 0);
        let written = snap::raw::Decoder::new().decompress(block, &mut self.bytes[start..]);
        match written {
            Ok(written) if written == bytes => Ok(()),
            _ => Err(self.bad()),
        }
    }

    fn zstd(&mut self, body: &[u8]) -> Result<(), BatchFault> {
        let mut rest = body;
        for _ in 0..ZSTD_FRAMES_MAX {
            if rest.is_empty() {
                return Ok(());
            }
            // The decoder buffers its window, or else the announced content.
            if zstd_window(rest).is_some_and(|bytes| bytes > ZSTD_WINDOW_BYTES_MAX) {
                return Err(BatchFault::Inflated(self.codec));
            }

            let mut decoder = FrameDecoder::new();
            match decoder.init(&mut rest) {
                Ok(()) => {}
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    rest = rest.get(length as usize..).ok_or_else(|| self.bad())?;
                    continue;
                }
                Err(FrameDecoderError::WindowSizeTooBig { .. }) => {
                    return Err(BatchFault::Inflated(self.codec));
                }
                Err(_) => return Err(self.bad()),
            }
            if decoder.content_size() > self.remaining() as u64 {
                return Err(BatchFault::Inflated(self.codec));
            }
            self.zstd_frame(&mut decoder, &mut rest)?;
        }
        Err(self.bad())
    }

    fn zstd_frame(
        &mut self,
        decoder: &mut FrameDecoder,
        rest: &mut &[u8],
    ) -> Result<(), BatchFault> {
        // One block at a time: the decoder rejects a block as soon as it exceeds 128 KiB.
        loop {
            let ended = decoder
                .decode_blocks(&mut *rest, BlockDecodingStrategy::UptoBlocks(1))
                .map_err(|_| self.bad())?;

            // At the end of the frame this is the whole window, so check before it is copied.
            if decoder.can_collect() > self.remaining() {
                return Err(BatchFault::Inflated(self.codec));
            }
            let collected = decoder.collect_to_writer(&mut self.bytes);
            collected.map_err(|_| self.bad())?;
            if ended {
                return Ok(());
            }
        }
    }
}

/// The window size of the frame, unless it is the size of its content.
fn zstd_window(frame: &[u8]) -> Option<usize> {
    let [descriptor, window] = *frame.strip_prefix(&ZSTD_MAGIC)?.first_chunk()?;
    // The single-segment flag: no window descriptor follows.
    if descriptor & 0x20 != 0 {
        return None;
    }
    let base = 1_usize << (10 + (window >> 3));
    Some(base + base / 8 * usize::from(window & 7))
}
