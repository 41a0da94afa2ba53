//! Reads `fixtures/<release>/traffic/*.tsv`: the frames between Java nodes, in order.

use std::collections::HashMap;

use bytes::Bytes;

use crate::hex::hex;
use crate::paths::fixtures;

/// The recorded releases; kraftd follows the last one.
pub const RELEASES: [&str; 6] = ["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"];

/// One frame, without its length.
#[derive(Clone, Debug)]
pub struct Frame {
    /// The line in the file, starting with 1.
    pub line: usize,
    /// The step of the recorded scenario.
    pub step: String,
    /// The number of the connection.
    pub connection: u32,
    pub is_request: bool,
    /// The name of the API.
    pub api: String,
    /// The version of the request.
    pub version: i16,
    /// The correlation id.
    pub correlation: i32,
    /// Header and body.
    pub bytes: Bytes,
}

/// All frames of a recording, each response with the index of its request.
pub fn frames(release: &str, life: &str) -> Vec<(Frame, Option<usize>)> {
    let file = fixtures().join(format!("{release}/traffic/{life}.tsv"));
    let text = std::fs::read_to_string(file).expect("this life was recorded");

    let mut step = String::new();
    let mut frames = Vec::new();
    for (line, text) in (1..).zip(text.lines()) {
        match text.strip_prefix("# ") {
            Some(comment) => step = comment.strip_prefix("step: ").unwrap_or("").to_owned(),
            None => frames.push(frame(line, &step, text)),
        }
    }
    paired(frames)
}

fn paired(frames: Vec<Frame>) -> Vec<(Frame, Option<usize>)> {
    let mut in_flight = HashMap::new();
    let frames = frames.into_iter().enumerate().map(|(at, frame)| {
        let key = (frame.connection, frame.correlation);
        let request = if frame.is_request {
            in_flight.insert(key, at);
            None
        } else {
            let request = in_flight.remove(&key);
            Some(request.unwrap_or_else(|| panic!("line {} answers nothing", frame.line)))
        };
        (frame, request)
    });
    frames.collect()
}

fn frame(line: usize, step: &str, text: &str) -> Frame {
    let cells: Vec<_> = text.split('\t').collect();
    let [_, connection, _, way, api, version, correlation, digits] = cells[..] else {
        panic!("line {line} has {} columns", cells.len());
    };
    Frame {
        line,
        step: step.to_owned(),
        connection: connection.parse().expect("a number"),
        is_request: way == ">",
        api: api.to_owned(),
        version: version.parse().expect("a number"),
        correlation: correlation.parse().expect("a number"),
        bytes: hex(digits).into(),
    }
}
