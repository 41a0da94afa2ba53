//! The scenarios that begin with a sick broker.

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    /// The broker also answers no query.
    HungDisk,
    HungFiles,
    HungMetadata,
    /// The metadata and the fetchers hang, but the broker leads a partition on another disk.
    HungOtherDisk,
    Unreachable,
    /// The broker does not reach the next one.
    LostLink,
    Cure,
    Crash,
    Stop,
    /// After a crash. Only a fault of the network remains.
    Restart,
    /// Of the controller.
    Failover,
}

/// The seconds since the previous step, the event, and its broker.
pub(super) type Step = (usize, Event, i32);

/// Before a verdict, after one from samples, around a leader's request, and after a trial.
const GAPS: [usize; 4] = [6, 20, 44, 70];

/// All scenarios of exactly so many steps.
pub(super) fn scenarios(length: usize) -> Vec<Vec<Step>> {
    use Event::*;
    let ailments = [
        HungDisk,
        HungFiles,
        HungMetadata,
        HungOtherDisk,
        Unreachable,
        LostLink,
    ];
    if length == 1 {
        return ailments.map(|it| vec![(12, it, 1)]).into();
    }
    let events = ailments.into_iter().chain([Crash, Stop, Restart]);
    let events = events.flat_map(|it| [(it, 1), (it, 2), (it, 3)]);
    let events = events.chain([(Cure, 1), (Failover, 1)]);
    let steps = events.flat_map(|(event, id)| GAPS.map(|gap| (gap, event, id)));
    let longer = |start: Vec<Step>| steps.clone().map(move |it| [&start[..], &[it]].concat());
    scenarios(length - 1).into_iter().flat_map(longer).collect()
}
