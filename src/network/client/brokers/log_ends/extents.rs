//! Reads the logs of one batch of partitions.
//!
//! Two ListOffsets requests give the start and the end of each log. If a partition has
//! [`Questions`], a few Fetch requests follow, which return no messages. The first retained offset
//! takes another ListOffsets, and the sizes take a DescribeLogDirs.

use kraftd_core::types::cleanup::Cleanup;
use kraftd_core::types::log_end::{
    Details, EpochEnd, LogEnd, LogSize, NoLogEnd, QueriedPartition, Questions, first_retained,
};

use super::identity::Identified;
use super::search::{Progress, Search};
use crate::client::peer::connection::Connection;
use crate::client::peer::errors::PeerError;
use crate::wire::log_ends::{self as wire, Edge, Fetched, Listed};
use crate::wire::raft::client_requests as apis;
use crate::wire::shapes;
use kraftd_security::transport::wall_clock;

type Results = Vec<Result<LogEnd, NoLogEnd>>;

/// Queries the offset `edge`, such as the log start or end, of each partition in one round trip.
/// Needs only DESCRIBE, and checks the leader epochs, but not the topic ids.
async fn list_offsets(
    connection: &mut Connection,
    batch: &[QueriedPartition],
    edge: Edge,
) -> Result<Vec<Result<Listed, NoLogEnd>>, PeerError> {
    let request = wire::list_offsets(batch, edge);
    let response = connection.call(apis::LIST_OFFSETS, &request, &shapes::LIST_OFFSETS_RESPONSE);
    let listed = wire::offsets_in(batch.iter(), &response.await?).into_iter();
    Ok(Vec::from_iter(
        listed.map(|found| found?.ok_or(NoLogEnd::Unavailable)),
    ))
}

pub(in crate::client) async fn sample(
    connection: &mut Connection,
    batch: &[QueriedPartition],
    edge: Edge,
) -> Result<Results, PeerError> {
    let log = |listed: Listed| LogEnd {
        end: listed.offset,
        ..LogEnd::default()
    };
    let listed = list_offsets(connection, batch, edge).await?;
    Ok(listed.into_iter().map(|found| found.map(log)).collect())
}

pub(in crate::client) async fn read(
    broker: &mut Identified,
    batch: &[QueriedPartition],
) -> Result<Results, PeerError> {
    // In this order, the start of a growing log is never above its end.
    let starts = list_offsets(&mut broker.connection, batch, Edge::Start).await?;
    let ends = list_offsets(&mut broker.connection, batch, Edge::End).await?;

    let mut results = Vec::with_capacity(batch.len());
    let mut readings = Vec::new();
    for (at, (edges, partition)) in starts.into_iter().zip(ends).zip(batch).enumerate() {
        results.push(match edges {
            (Err(why), _) | (_, Err(why)) => Err(why),
            (Ok(start), Ok(end)) if start.offset > end.offset => Err(NoLogEnd::Unavailable),
            (Ok(start), Ok(end)) => {
                readings.extend(Reading::begin(at, partition, start, end.offset));
                Ok(LogEnd {
                    start: start.offset,
                    end: end.offset,
                    details: None,
                })
            }
        });
    }
    if readings.is_empty() {
        return Ok(results);
    }

    let defaults = broker.defaults().await?;
    read_sizes(&mut broker.connection, &mut readings, defaults).await?;
    // The Fetch requests come last: after throttling one, a broker reads no request for a while.
    read_retention(&mut broker.connection, &mut readings, defaults).await?;
    read_epochs(&mut broker.connection, &mut readings).await?;

    for reading in readings {
        let at = reading.at;
        results[at] = reading.finish(defaults);
    }
    Ok(results)
}

/// The details of one log, while they are incomplete.
struct Reading<'a> {
    /// The position of the partition in the batch.
    at: usize,
    partition: &'a QueriedPartition,
    questions: &'a Questions,
    start: i64,
    end: i64,
    progress: Progress,
    details: Details,
}

impl<'a> Reading<'a> {
    /// Begins to read the details of a log. Returns `None` for a partition without questions.
    fn begin(at: usize, partition: &'a QueriedPartition, start: Listed, end: i64) -> Option<Self> {
        let questions = partition.questions.as_deref()?;
        let has_records = start.offset < end;
        Some(Self {
            at,
            partition,
            questions,
            start: start.offset,
            end,
            progress: Search::begin(start, end, partition.leader_epoch),
            details: Details {
                first_epoch: if has_records { start.epoch } else { None },
                ..Details::default()
            },
        })
    }

    /// The epoch whose end the next Fetch asks for. The search for the last epoch comes first.
    fn next_epoch(&self) -> Option<i32> {
        match self.progress {
            Progress::Open(search) => Some(search.epoch()),
            Progress::Done(last) => {
                let last = last.ok()??;
                let requested = self.questions.epochs.iter().copied();
                let mut older = requested.filter(|epoch| *epoch < last);
                older.nth(self.details.epoch_ends.len())
            }
        }
    }

    fn step(&mut self, requested: i32, answer: Result<Option<Fetched>, NoLogEnd>) {
        if let Ok(Some(fetched)) = answer
            && self.start < self.end
        {
            self.details.watermark = fetched.watermark.min(self.end);
        }

        match (self.progress, answer) {
            (_, Err(why)) => self.progress = Progress::Done(Err(why)),
            (Progress::Open(search), Ok(answer)) => self.progress = search.step(answer),
            (_, Ok(Some(Fetched { epoch, end, .. }))) if epoch <= requested && end <= self.end => {
                self.details.epoch_ends.push(EpochEnd {
                    requested,
                    epoch,
                    end,
                });
            }
            (_, Ok(_)) => self.progress = Progress::Done(Err(NoLogEnd::Unavailable)),
        }
    }

    fn finish(mut self, defaults: Cleanup) -> Result<LogEnd, NoLogEnd> {
        let Progress::Done(last_epoch) = self.progress else {
            return Err(NoLogEnd::Throttled);
        };
        if self.next_epoch().is_some() {
            return Err(NoLogEnd::Throttled);
        }
        self.details.last_epoch = last_epoch?;
        self.details.may_be_compacted = self.questions.cleanup.or(defaults).may_compact();
        Ok(LogEnd {
            start: self.start,
            end: self.end,
            details: Some(Box::new(self.details)),
        })
    }
}

/// Fetches the ends of leader epochs until no reading needs another one. It leaves readings
/// unfinished only after a throttled response.
async fn read_epochs(
    connection: &mut Connection,
    readings: &mut [Reading<'_>],
) -> Result<(), PeerError> {
    loop {
        let open = readings.iter_mut();
        let open =
            Vec::from_iter(open.filter_map(|reading| Some((reading.next_epoch()?, reading))));
        if open.is_empty() {
            return Ok(());
        }

        let epochs = open.iter();
        let epochs = Vec::from_iter(epochs.map(|(epoch, reading)| (reading.partition, *epoch)));
        let request = wire::fetch(&epochs);
        let response = connection.call(apis::FETCH, &request, &shapes::FETCH_RESPONSE);
        let answers = wire::epoch_ends(&epochs, &response.await?);

        let is_throttled = |answer: &Result<_, _>| matches!(answer, Err(NoLogEnd::Throttled));
        if answers.iter().any(is_throttled) {
            return Ok(());
        }
        for ((epoch, reading), answer) in open.into_iter().zip(answers) {
            reading.step(epoch, answer);
        }
    }
}

/// Reads only the sizes that can be compared between replicas. After any deletion, a size also
/// counts the deleted part of the first segment.
async fn read_sizes(
    connection: &mut Connection,
    readings: &mut [Reading<'_>],
    defaults: Cleanup,
) -> Result<(), PeerError> {
    let mut comparable = Vec::new();
    let wanted = readings.iter_mut();
    for reading in wanted.filter(|reading| reading.questions.wants_size) {
        if reading.start > 0 || reading.questions.cleanup.or(defaults).has_uneven_sizes() {
            reading.details.size = Some(LogSize::Incomparable);
        } else {
            comparable.push(reading);
        }
    }
    if comparable.is_empty() {
        return Ok(());
    }

    let partitions = Vec::from_iter(comparable.iter().map(|reading| reading.partition));
    let request = wire::describe_sizes(&partitions);
    let shape = &shapes::DIRECTORIES_RESPONSE;
    let response = connection.call(apis::DESCRIBE_DIRECTORIES, &request, shape);
    let sizes = wire::sizes(&partitions, &response.await?);
    for (reading, size) in comparable.into_iter().zip(sizes) {
        reading.details.size = Some(size);
    }
    Ok(())
}

/// Finds the first message of each log that is within its retention time. Without an answer, no
/// message counts as expired.
async fn read_retention(
    connection: &mut Connection,
    readings: &mut [Reading<'_>],
    defaults: Cleanup,
) -> Result<(), PeerError> {
    let now = wall_clock().0;
    let mut expiring = Vec::new();
    let mut times = Vec::new();
    let wanted = readings.iter_mut();
    for reading in wanted.filter(|reading| reading.questions.wants_first_retained) {
        reading.details.first_retained = Some(reading.start);
        let expiry_ms = reading.questions.cleanup.or(defaults).expiry_ms();
        // Negative timestamps have special meanings.
        if let Some(age) = expiry_ms.filter(|age| *age < now) {
            times.push((reading.partition, now - age));
            expiring.push(reading);
        }
    }
    if times.is_empty() {
        return Ok(());
    }

    let request = wire::list_by_time(&times);
    let response = connection.call(apis::LIST_OFFSETS, &request, &shapes::LIST_OFFSETS_RESPONSE);
    let partitions = times.iter().map(|(partition, _)| *partition);
    let answers = wire::offsets_in(partitions, &response.await?);
    for (reading, listed) in expiring.into_iter().zip(answers) {
        let found = listed.ok().flatten().map(|first| first.offset);
        reading.details.first_retained = Some(first_retained(reading.start, found));
    }
    Ok(())
}
