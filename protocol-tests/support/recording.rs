//! Reads `fixtures/<release>/traffic/*.tsv`: the frames between Java nodes, in order.

use std::collections::HashMap;
use std::path::Path;

use bytes::Bytes;

/// The recorded releases; kraftd follows the last one.
pub(crate) const RELEASES: [&str; 6] = ["3.9.2", "4.0.2", "4.1.2", "4.2.1", "4.3.1", "4.4.0"];

/// One frame, without its length.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    /// The line in the file, starting with 1.
    pub(crate) line: usize,
    /// The step of the recorded scenario.
    pub(crate) step: String,
    /// The number of the connection.
    pub(crate) connection: u32,
    pub(crate) is_request: bool,
    /// The name of the API.
    pub(crate) api: String,
    /// The version of the request.
    pub(crate) version: i16,
    /// The correlation id.
    pub(crate) correlation: i32,
    /// Header and body.
    pub(crate) bytes: Bytes,
}

/// All frames of a recording, each response with the index of its request.
pub(crate) fn frames(release: &str, life: &str) -> Vec<(Frame, Option<usize>)> {
    // The tests of the program and those of the shell include this file.
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = package.ancestors().map(|folder| folder.join("fixtures"));
    let folder = folders.find(|folder| folder.is_dir()).unwrap();
    let file = format!("traffic/{life}.tsv");
    let text = std::fs::read_to_string(folder.join(release).join(file)).unwrap();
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
    let [_, connection, _, way, api, version, correlation, hex] = cells[..] else {
        panic!("line {line} has {} columns", cells.len());
    };
    Frame {
        line,
        step: step.to_owned(),
        connection: connection.parse().unwrap(),
        is_request: way == ">",
        api: api.to_owned(),
        version: version.parse().unwrap(),
        correlation: correlation.parse().unwrap(),
        bytes: unhex(hex),
    }
}

fn unhex(text: &str) -> Bytes {
    let digit = |byte: u8| (byte as char).to_digit(16).unwrap() as u8;
    let pairs = text.as_bytes().chunks(2);
    pairs
        .map(|pair| digit(pair[0]) << 4 | digit(pair[1]))
        .collect()
}
