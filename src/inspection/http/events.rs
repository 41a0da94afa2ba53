//! Server-sent events.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::ACCEPT;
use hyper::{HeaderMap, StatusCode};
use kraftd_core::types::Offset;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::response::{self, Chunks, Error, Response};
use crate::inspection::source::live::Live;
use crate::inspection::source::past::{At, Target};

const CONTENT_TYPE: &str = "text/event-stream";
/// The longest silence, so that proxies keep the connection and a closed one is noticed.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// The shortest and the longest time between two updates of a page.
const REFRESH_MIN: Duration = Duration::from_millis(250);
const REFRESH_MAX: Duration = Duration::from_secs(2);

/// Whether an error is temporary and the client is an `EventSource`, which stops for good at any
/// status other than 200.
pub(super) fn must_retry(error: &Error, request: &HeaderMap) -> bool {
    let accepted = request.get_all(ACCEPT).iter();
    let mut accepted = accepted.filter_map(|header| header.to_str().ok());
    error.status == StatusCode::SERVICE_UNAVAILABLE
        && accepted.any(|types| types.contains(CONTENT_TYPE))
}

/// A stream that ends at once, so that the client reconnects with its last id.
pub(super) fn retry(error: &Error) -> Response {
    let body = format!(": {}\nretry: 1000\n\n", error.message);
    response::whole(CONTENT_TYPE, body)
}

/// `/api/v1/changes`: an event for each change after an offset.
pub(super) fn changes(live: Arc<Live>, after: Option<At>) -> Response {
    let (response, out) = response::streamed(CONTENT_TYPE);
    let after = match after.unwrap_or(At::NEWEST).0 {
        Target::Newest => live.published().end.prev(),
        Target::Offset(offset) => offset,
        Target::Time(time) => {
            let newest_first = live.recent().newest();
            let last = newest_first.iter().find(|event| event.time <= time);
            last.map_or(Offset(-1), |event| event.offset)
        }
    };
    tokio::spawn(send_changes(live, after, out));
    response
}

async fn send_changes(live: Arc<Live>, mut after: Offset, mut out: Chunks) -> io::Result<()> {
    let mut progress = live.recent().subscribe();
    out.send(format!("retry: 1000\nid: {after}\n\n")).await?;
    loop {
        let read = *progress.borrow_and_update();
        let gap = |after: Offset| format!("event: gap\ndata: {}\n", json!({"after": after.0}));
        if live.recent().is_closed() {
            // Without an id, the client begins anew.
            return out.send(gap(after) + "id:\n\n").await;
        }

        let (events, is_complete) = live.recent().after(after);
        if !is_complete {
            out.send(gap(after) + "\n").await?;
        }
        for group in events.chunk_by(|a, b| a.offset == b.offset) {
            after = group[0].offset;
            let lines = group
                .iter()
                .map(|event| format!("data: {}\n", event.line()));
            let data = Vec::from_iter(lines).join("\n");
            // Only the last event of an offset has its id, so a client that resumes misses none.
            out.send(format!("{data}id: {after}\n\n")).await?;
        }

        if !is_complete {
            after = after.max(read);
        } else if events.is_empty() {
            // Only a write notices that a client has disconnected.
            out.send(":\n\n").await?;
        }
        // `live` holds the sender, so only a change ends the wait.
        while timeout(KEEP_ALIVE, progress.changed()).await.is_err() {
            out.send(":\n\n").await?;
        }
    }
}

/// Notifies a page when it should load itself again.
pub(super) fn refreshes(live: Arc<Live>) -> Response {
    let (response, mut out) = response::streamed(CONTENT_TYPE);
    tokio::spawn(async move {
        let state = || (live.recent().last(), live.status().leader);
        while !live.recent().is_closed() {
            let shown = state();
            let sent = Instant::now();
            if out.send("retry: 1000\ndata: refresh\n\n").await.is_err() {
                return;
            }

            sleep(REFRESH_MIN).await;
            while state() == shown && sent.elapsed() < REFRESH_MAX {
                sleep(REFRESH_MIN).await;
            }
        }
    });
    response
}

#[cfg(test)]
mod tests {
    use arc_swap::ArcSwap;
    use http_body_util::BodyExt as _;
    use kraftd_core::node::PublishedState;

    use super::*;
    use crate::inspection::history::change::Change;
    use crate::inspection::history::feed::Event;
    use crate::inspection::tree::Provenance;

    #[tokio::test]
    async fn gap_is_reported_and_an_id_ends_its_offset() {
        let live = Live::new(
            ArcSwap::from_pointee(PublishedState::empty()).into(),
            "".into(),
        );
        let at = Provenance {
            offset: Offset(9),
            ..Provenance::NONE
        };
        let events = [0, 1].map(|level| Event::new(at, Change::KraftVersion(level)));
        live.recent().begin_at(Offset(5));
        live.recent().push(events.to_vec(), Vec::new());
        let live = Arc::new(live);
        let _page = refreshes(Arc::clone(&live));
        assert!(!live.recent().has_subscribers());
        let mut body = changes(
            Arc::clone(&live),
            crate::inspection::source::point::parse_after("2").ok(),
        )
        .into_body();
        for chunk in [
            "retry: 1000\nid: 2\n\n",
            "event: gap\ndata: {\"after\":2}\n\n",
            &format!(
                "data: {}\n\ndata: {}\nid: 9\n\n",
                events[0].line(),
                events[1].line()
            ),
        ] {
            assert_eq!(
                body.frame().await.unwrap().unwrap().into_data().unwrap(),
                chunk.as_bytes()
            );
        }
        assert!(live.recent().has_subscribers());
    }
}
