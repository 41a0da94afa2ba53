//! The data for one request of the status page, and links to other views at the same point in time.

use std::sync::Arc;

use kraftd_core::image::Image;
use kraftd_core::types::{NodeId, Offset, Timestamp};
use kraftd_diagnosis::stop::Answer;
use kraftd_diagnosis::{Check, ClusterFacts, Severity, Verdict};
use maud::{Html, html};

use super::gaps::Gaps;
use super::search::Term;
use crate::inspection::history::change::Change;
use crate::inspection::history::feed::Event;
use crate::inspection::http::facts::Facts;
use crate::inspection::http::query::Query;
use crate::inspection::http::reader::{Metadata, Reader};
use crate::inspection::source::topic_history::TopicHistory;

/// The label that replaces a healthy state, such as "online", while the metadata may be stale.
pub(super) const UNKNOWN: &str = "unknown";

pub(super) struct Page<'a> {
    pub(super) reader: &'a Reader,
    pub(super) cluster_name: Option<&'a str>,
    /// The time of an earlier state.
    pub(super) moment: Option<Timestamp>,
    pub(super) gaps: Gaps,
    /// The parameters, with an offset in place of a typed time.
    pub(super) query: Query,
    /// A time that was typed, and why the page does not show it.
    pub(super) rejected_time: Option<(&'a str, String)>,
    /// What rows must match. It is empty without a search.
    pub(super) term: Term,
    /// The verdict about the cluster; `None` for an earlier state.
    pub(super) verdict: Option<Verdict>,
    pub(super) facts: &'a Facts,
    /// The parts of `facts` that most views need.
    pub(super) image: &'a Image,
    pub(super) metadata: &'a Metadata,
    pub(super) cluster: &'a ClusterFacts,
    pub(super) now: Timestamp,
    /// The recent changes, the newest first.
    pub(super) events: Vec<Arc<Event>>,
    /// What the log has about the topic of the view, or why it cannot be read. `None` if `events`
    /// has it all, or while the log is being read.
    pub(super) topic_history: Option<Result<TopicHistory, String>>,
    /// The answer of `can-stop` on fresh evidence, if the request has asked for it.
    pub(super) stop_answer: Option<Answer>,
    /// The offset at which the undo of this view was opened, if the request is a refresh of it.
    pub(super) opened: Option<Offset>,
}

/// The topic whose history the view shows.
pub(in crate::inspection::http) fn topic_of(query: &Query) -> Option<&str> {
    match query.get("view")? {
        "topic" => query.get("name"),
        "changes" | "undo" => query.get("topic"),
        _ => None,
    }
}

impl Page<'_> {
    pub(super) fn view(&self) -> &str {
        self.query.get("view").unwrap_or_default()
    }

    pub(super) fn search(&self) -> &str {
        self.query.get("q").unwrap_or_default()
    }

    pub(super) fn is_past(&self) -> bool {
        self.query.get("at").is_some()
    }

    /// Whether the cluster may have changed without this node's knowledge.
    pub(super) fn is_stale(&self) -> bool {
        if let Some(moment) = self.moment {
            let written = self.metadata.provenance.time;
            return self.gaps.of_state(written, moment).is_some();
        }

        let checks = [
            Check::NoLeader,
            Check::CommitsStalled,
            Check::NotReady,
            Check::Stale,
            Check::Incomplete,
        ];
        let mut problems = self.verdict.iter().flat_map(Verdict::problems);
        let is_leaderless = self.facts.status.leader.is_none();
        is_leaderless || problems.any(|found| checks.contains(&found.check))
    }

    /// The severity for something that the metadata shows as healthy. It is `Unknown` if the
    /// metadata may be stale, so that stale data is never green.
    pub(super) fn healthy_severity(&self) -> Severity {
        if self.is_stale() {
            Severity::Unknown
        } else {
            Severity::Healthy
        }
    }

    /// The word for something that the metadata shows as healthy: `label`, or [`UNKNOWN`] if the
    /// metadata may be stale.
    pub(super) fn healthy_label(&self, label: &'static str) -> &'static str {
        if self.is_stale() { UNKNOWN } else { label }
    }

    /// The leader of the quorum at the shown moment, if it is known.
    pub(super) fn leader(&self) -> Option<NodeId> {
        if !self.is_past() {
            return self.facts.status.leader;
        }
        if self.is_stale() {
            return None;
        }

        // The node may no longer have the record that began the epoch.
        let shown_epoch = self.metadata.provenance.epoch;
        self.events.iter().find_map(|event| match event.change {
            Change::Leader(id, epoch) if epoch == shown_epoch => Some(id),
            _ => None,
        })
    }

    /// The query for another view at the same point in time.
    pub(super) fn to(&self, view: &str) -> Query {
        let query = Query::default().with("view", view);
        query.with_values_of(&self.query, &["at", "period"])
    }

    pub(super) fn topic_link(&self, name: &str) -> Html {
        html! { a href=(self.to("topic").with("name", name).link()) { (name) } }
    }

    pub(super) fn to_broker(&self, id: i32) -> String {
        self.to("broker").with("name", id).link()
    }

    pub(super) fn broker_link(&self, id: i32) -> Html {
        html! { a href=(self.to_broker(id)) { (id) } }
    }

    /// The events up to the shown offset, the newest first.
    pub(super) fn earlier_events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        let end = self.metadata.provenance.offset;
        let events = self.events.iter().map(Arc::as_ref);
        events.filter(move |event| event.offset <= end)
    }

    /// Whether a later refresh will know more of the topic's history.
    pub(super) fn is_reading_topic(&self) -> bool {
        match &self.topic_history {
            Some(Ok(history)) => history.outdated_after.is_some(),
            Some(Err(_)) => false,
            None => {
                topic_of(&self.query).is_some()
                    && self.facts.status.broker_access_state.is_none()
                    && !self.reader.live.recent().has_whole_log()
            }
        }
    }

    /// The events from which the commands that undo changes are built, the newest first.
    pub(super) fn undoable_events(&self) -> Vec<&Event> {
        let Some(Ok(history)) = &self.topic_history else {
            return self.earlier_events().collect();
        };
        let end = self.metadata.provenance.offset;
        let events = history.events.iter().rev().map(Arc::as_ref);
        events.filter(|event| event.offset <= end).collect()
    }

    /// Hidden form fields that preserve the query parameters when a form submits the parameter
    /// `own`.
    pub(super) fn hidden_fields(&self, own: &str) -> Html {
        let kept = self.query.with(own, "").with("page", "").with("check", "");
        html! {
            @for (name, value) in kept.pairs() {
                input type="hidden" name=(name) value=(value);
            }
        }
    }

    /// Links that set one parameter; the first choice should be the empty default.
    pub(super) fn choices<'c>(
        &self,
        name: &str,
        choices: impl IntoIterator<Item = (&'c str, &'c str)>,
    ) -> Html {
        let current = self.query.get(name).unwrap_or_default();
        html! {
            @for (value, label) in choices {
                a.choice href=(self.query.with(name, value).with("page", "").link())
                    aria-current=[(value == current).then_some("true")] { (label) }
            }
        }
    }
}
