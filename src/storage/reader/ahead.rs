//! Reads and decodes on a second thread, while the caller's thread builds an image.

use std::panic::resume_unwind;
use std::sync::mpsc::{channel, sync_channel};

use kraftd_common::{Failure, FailureKind};

/// The most filled buffers that may wait for the consumer.
const BUFFERS_AHEAD: usize = 2;

/// Runs `fill` on a second thread and passes each filled buffer to `consume`, until `fill` returns
/// false. Consumed buffers go back to `fill` for reuse, so that their content is freed by the same
/// thread that allocated it.
///
/// # Errors
/// When `fill` or `consume` fails. A partly filled buffer is still consumed before the error of
/// `fill` is returned, so the error that comes first in the data wins.
pub fn read_ahead<T: Default + Send, E: From<Failure> + Send>(
    mut fill: impl FnMut(&mut T) -> Result<bool, E> + Send,
    mut consume: impl FnMut(&T) -> Result<(), E>,
) -> Result<(), E> {
    let (filled_sender, filled_receiver) = sync_channel(BUFFERS_AHEAD);
    let (used_sender, used_receiver) = channel();

    let fill_buffers = move || loop {
        let mut buffer = used_receiver.try_recv().unwrap_or_default();
        let has_more = fill(&mut buffer);
        if filled_sender.send(buffer).is_err() || !has_more? {
            return Ok(());
        }
    };

    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("kraftd-decode".to_owned());
        let thread = thread.spawn_scoped(scope, fill_buffers);
        let thread = thread.map_err(|error| {
            FailureKind::Invalid.with(format!("Cannot start a thread: {error}"))
        })?;

        let consume_result = filled_receiver.into_iter().try_for_each(|buffer| {
            consume(&buffer)?;
            // The send fails if the filling thread has ended, which is no error.
            let _ = used_sender.send(buffer);
            Ok(())
        });

        let fill_result = thread.join().unwrap_or_else(|panic| resume_unwind(panic));
        consume_result.and(fill_result)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earliest_error_ends_both_threads() {
        for (unreadable, invalid, last, result) in [
            (0, 0, 100, Ok(())),
            (7, 0, 7, Err(FailureKind::Unreadable)),
            (0, 7, 7, Err(FailureKind::Invalid)),
            (8, 7, 7, Err(FailureKind::Invalid)),
            (7, 7, 7, Err(FailureKind::Invalid)),
        ] {
            let (mut count, mut seen) = (0, Vec::new());
            let fill = |buffer: &mut u32| {
                count += 1;
                *buffer = count;
                (count != unreadable)
                    .then_some(count < 100)
                    .ok_or_else(|| FailureKind::Unreadable.with(""))
            };
            let ended = read_ahead(fill, |buffer| {
                seen.push(*buffer);
                (*buffer != invalid)
                    .then_some(())
                    .ok_or_else(|| FailureKind::Invalid.with(""))
            });
            assert_eq!(ended.map_err(|failure| failure.kind), result);
            assert_eq!(seen, Vec::from_iter(1..=last));
        }
    }
}
