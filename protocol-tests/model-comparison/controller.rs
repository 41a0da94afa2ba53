//! The real rules of the active controller, with a log that commits at once.

use std::net::Ipv4Addr;

use kraftd_core::controller::brokers::crash_signals;
use kraftd_core::controller::protections::CrashSignal;
use kraftd_core::controller::{
    self, Context, Reply, Request, Settings, SoftState, View, periodic, sliced_requests,
};
use kraftd_core::image::Image;
use kraftd_core::records::{Record, VersionedRecord};
use kraftd_core::types::log_end::{LogAnswer, LogEnds, LogQuery};
use kraftd_core::types::{ApiError, Instant, NodeId, Now, Offset, PortState, Ticket, Timestamp};

use crate::overrulings::Elections;

pub(crate) fn settings(lines: &[(&str, &str)]) -> Settings {
    let lines = lines
        .iter()
        .chain(&[("metadata.max.idle.interval.ms", "0")]);
    Settings::read(lines.map(|it| (it.0.into(), it.1.into())).collect())
}

/// The fencing of a broker before the end of its session.
pub(crate) struct EarlyFencing {
    pub broker: NodeId,
    /// The metadata before the fencing.
    pub image: Image,
}

pub(crate) struct Controller<'a> {
    pub image: Image,
    pub end: i64,
    pub soft: SoftState,
    pub settings: &'a Settings,
    pub elections: Elections,
    /// Since the last check.
    pub early_fencings: Vec<EarlyFencing>,
    pub now: Now,
}

impl<'a> Controller<'a> {
    pub(crate) fn new(settings: &'a Settings, image: Image, end: i64) -> Self {
        let now = Now {
            instant: Instant(2 * settings.session_timeout_ms),
            ..Now::default()
        };
        let soft = SoftState::new(settings, &image, now, 1);
        Self {
            image,
            end,
            soft,
            settings,
            elections: Elections::default(),
            early_fencings: Vec::new(),
            now,
        }
    }

    /// The standby controller knows the ports and the brokers that fetch, and nothing else.
    pub(crate) fn fail_over(&mut self, seen: &[NodeId]) {
        let ports = std::mem::take(self.soft.protections.port_prober());
        self.soft = SoftState::new(self.settings, &self.image, self.now, 1);
        self.soft
            .protections
            .take_over(ports, seen, self.now.instant);
    }

    /// Lets the sessions of the unfenced ones among these brokers run out now, the oldest first.
    pub(crate) fn end_sessions(&mut self, ids: impl Iterator<Item = i32>) {
        let brokers = ids.filter_map(|id| self.image.broker(NodeId(id)));
        let mut sessions =
            Vec::from_iter(brokers.filter(|it| !it.fenced).map(|it| (it.id, it.epoch)));
        sessions.sort_by_key(|it| self.soft.brokers.last_heartbeat_time(it.0, it.1));
        for (id, epoch) in sessions {
            self.soft.brokers.renew(id, epoch, Instant(0));
            self.soft.fencing_due = self.now.instant;
            self.run_due();
        }
    }

    fn rule<T>(&mut self, rule: impl FnOnce(&View<'_>, &mut SoftState) -> T) -> T {
        let view = View {
            image: &self.image,
            committed: &self.image,
            settings: self.settings,
            now: self.now,
            next_offset: Offset(self.end),
            kraft_version: 0,
            voters: &[],
            held_nodes: &[],
        };
        rule(&view, &mut self.soft)
    }

    pub(crate) fn append(&mut self, record: &Record) {
        self.elections.see(&self.image, record);
        let replayed = self.image.replay(record, Offset(self.end));
        replayed.expect("a valid record");
        self.end += 1;
    }

    fn append_all(&mut self, records: &[VersionedRecord]) {
        records.iter().for_each(|it| self.append(&it.record));
    }

    pub(crate) fn call(&mut self, version: i16, request: Request) -> Result<Reply, ApiError> {
        let context = Context::default();
        let decision =
            self.rule(|view, soft| controller::decide(view, soft, version, &context, request))?;
        self.append_all(&decision.records);
        let Some(work) = decision.unfinished else {
            return Ok(decision.reply);
        };
        self.soft.unfinished_requests.add(Ticket(1), work);
        loop {
            let step = self
                .rule(sliced_requests::step)
                .expect("no other work is left");
            self.append_all(&step.records);
            if let Some(answer) = step.answer {
                return answer;
            }
        }
    }

    pub(crate) fn observe(&mut self, sign: CrashSignal) {
        let broker = match &sign {
            CrashSignal::Disconnected(broker) => *broker,
            CrashSignal::Probed(probe, _) => probe.broker,
        };
        let records = self.rule(|view, soft| crash_signals::observe(view, soft, sign));
        if !records.is_empty() {
            let image = self.image.clone();
            self.early_fencings.push(EarlyFencing { broker, image });
        }
        self.append_all(&records);
    }

    pub(crate) fn run_due(&mut self) {
        while periodic::next_due(&self.soft) <= self.now.instant {
            let records = self.rule(periodic::run);
            self.append_all(&records);
        }
    }

    pub(crate) fn answer_samples(&mut self, ends: impl Fn(&LogQuery) -> LogEnds) {
        for query in self.soft.protections.take_monitor_queries() {
            let answer = LogAnswer {
                ends: ends(&query),
                query,
            };
            self.rule(|view, soft| soft.protections.on_answer(view, &answer));
        }
    }

    /// Lets time pass, and answers probes and queries.
    pub(crate) fn wait(
        &mut self,
        ms: u64,
        port: impl Fn(i32) -> PortState,
        mut ends: impl FnMut(&LogQuery) -> Option<LogEnds>,
    ) {
        let end = self.now.instant.plus_ms(ms);
        loop {
            while let Some(mut probe) = self.soft.protections.port_prober().outgoing_probes.pop() {
                let state = port(probe.broker.0);
                probe.address = Some(Ipv4Addr::LOCALHOST.into());
                self.observe(CrashSignal::Probed(probe, state));
            }
            for query in self.soft.protections.take_comparison_queries() {
                if let Some(ends) = ends(&query) {
                    let answer = LogAnswer { query, ends };
                    self.rule(|view, soft| soft.protections.on_answer(view, &answer));
                }
            }
            let due = periodic::next_due(&self.soft);
            let instant = due.clamp(self.now.instant, end);
            let wall = Timestamp(instant.0.cast_signed());
            self.now = Now { instant, wall };
            if due > end {
                return;
            }
            self.run_due();
        }
    }
}
