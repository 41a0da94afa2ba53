//! Events and effects of a node in one line each, for the trace of a run.

use kraftd_core::disk::{Command, Completion};
use kraftd_core::node::{Answer, Effect, Event, PeerAnswer, Request};
use kraftd_core::raft::{Input, Output, PeerResponse, Response};
use kraftd_harness::raft_trace;

/// Longer lines are cut.
const WIDTH: usize = 700;

fn cut(what: &dyn std::fmt::Debug) -> String {
    let text = format!("{what:?}").replace(", unknown_tagged_fields: {}", "");
    text.chars().take(WIDTH).collect()
}

fn bytes_of(response: &Response) -> String {
    match response {
        Response::Fetch(fetch) => format!(", {} bytes", fetch.records.len()),
        _ => String::new(),
    }
}

pub(crate) fn event(event: &Event) -> String {
    match event {
        Event::Request {
            ticket, request, ..
        } => match *request.clone() {
            Request::Raft { listener, request }
            | Request::ObserverFetch { listener, request }
            | Request::VoterChange {
                listener, request, ..
            } => raft_trace::input(&Input::Request {
                ticket: *ticket,
                listener,
                request,
            }),
            Request::Controller { request, .. } => format!("t{} {}", ticket.0, cut(&request)),
        },
        Event::Answered {
            call,
            outcome: Ok(PeerAnswer::Raft(response)),
        } => {
            let (call, outcome) = (*call, Ok(PeerResponse::Response(response.clone())));
            raft_trace::input(&Input::Answered { call, outcome }) + &bytes_of(response)
        }
        Event::Disk(Completion::Read { token, batches }) => {
            format!("read #{}, {} bytes", token.0, batches.len())
        }
        Event::Disk(Completion::SnapshotRead { token, .. }) => format!("read #{}", token.0),
        Event::SnapshotLoaded(loaded) => cut(&loaded.as_ref().map(|it| it.stored)),
        other => cut(other),
    }
}

pub(crate) fn effect(effect: &Effect) -> String {
    let output = |output| raft_trace::output(&output).join(" ");
    match effect {
        Effect::Reply { ticket, answer } => match answer.clone() {
            Answer::Raft(response) => {
                let (ticket, bytes) = (*ticket, bytes_of(&response));
                output(Output::Reply { ticket, response }) + &bytes
            }
            Answer::Controller(reply) => format!("reply t{} {}", ticket.0, cut(&reply)),
            Answer::Download(download) => format!("reply t{} {}", ticket.0, cut(&download)),
        },
        Effect::Send { call, to, request } => output(Output::Send {
            call: *call,
            to: to.clone(),
            request: request.clone(),
        }),
        Effect::Disk(Command::Append {
            token,
            first,
            end,
            epoch,
            ..
        }) => format!("append #{} {first}..{end}@{epoch}", token.0),
        Effect::Disk(Command::ReceiveSnapshot(part)) => {
            format!("store snapshot {} from byte {}", part.id, part.position)
        }
        Effect::Disk(Command::WriteSnapshot(order)) => format!("write snapshot {}", order.id),
        Effect::Register { to, .. } => format!("register at {}", to.host),
        Effect::Publish(it) => format!("publish {} {} active={}", it.end, it.role, it.is_active),
        other => cut(other),
    }
}
