//! Writes the samples of the rules. With the same file, version 1 of the agent gives other names
//! than version 0, because it follows OpenMetrics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use memchr::memmem;

use super::rules::Kind;
use super::samples::Sample;
use crate::inspection::http::metrics::text::Text;

/// The maximum size of the agent's jar. It has about 3 MB in version 1.0, and 10 MB in later ones.
const JAR_BYTES_MAX: u64 = 64 << 20;
const CHUNK_BYTES: u64 = 256 << 10;

/// Version 1 of the agent removes these suffixes from every name, and appends `_total` to counters.
const RESERVED_SUFFIXES: [&str; 4] = ["_total", "_created", "_bucket", "_info"];

/// The version of the agent whose names are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Naming {
    Version0,
    Version1,
    /// The names of both versions, if the jar is missing or unknown. An extra name does no harm,
    /// but a missing one would silence an alert.
    Both,
}

impl Naming {
    /// Detects the version from the agent's jar. Installers rename the jar, so its content decides:
    /// each version bundles another client library of Prometheus, and a jar has the paths of its
    /// classes as plain text.
    pub(super) fn of_jar(jar: &Path) -> Self {
        let Some(file) = jar.is_file().then(|| File::open(jar).ok()).flatten() else {
            return Self::Both;
        };

        // Hundreds of paths have each prefix, so one across the end of a chunk does not matter.
        let mut file = file.take(JAR_BYTES_MAX);
        let mut chunk = Vec::new();
        let mut naming = Self::Both;
        while let Ok(1..) = file.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk) {
            let has = |mark: &str| memmem::find(&chunk, mark.as_bytes()).is_some();
            if has("io/prometheus/metrics/") {
                return Self::Version1;
            }
            if has("io/prometheus/client/") {
                naming = Self::Version0;
            }
            chunk.clear();
        }
        naming
    }
}

/// The samples under each name.
type Families = BTreeMap<String, Vec<Sample>>;

pub(super) fn write(samples: Vec<Sample>, naming: Naming) -> Text {
    let families = match naming {
        Naming::Version0 => as_in_version_0(samples),
        Naming::Version1 => as_in_version_1(samples),
        Naming::Both => {
            let mut families = as_in_version_0(samples.clone());
            families.extend(as_in_version_1(samples));
            families
        }
    };

    let mut text = Text::default();
    for (name, samples) in &families {
        let kind = match samples[0].kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Untyped => "untyped",
        };
        let help = samples[0].help.replace('\\', r"\\").replace('\n', r"\n");
        text.typed(name, kind, help.trim_end_matches('.'));
        for sample in samples {
            let labels = sample.labels.iter();
            let labels = labels.map(|(name, value)| (name.as_str(), value as &dyn Display));
            text.sample("", &Vec::from_iter(labels), sample.value);
        }
    }
    text.reserved = families.into_keys().collect();
    text
}

/// Names the samples as version 0 of the agent does. Of several with the same name and labels, the
/// first one counts.
fn as_in_version_0(samples: Vec<Sample>) -> Families {
    let mut families = Families::new();
    let mut written = BTreeSet::new();
    for sample in samples {
        if written.insert((sample.name.clone(), sample.labels.clone())) {
            let name = sample.name.clone();
            families.entry(name).or_default().push(sample);
        }
    }
    families
}

fn as_in_version_1(samples: Vec<Sample>) -> Families {
    let mut by_stem = Families::new();
    for sample in samples {
        let stem = stem(&sample.name).to_owned();
        by_stem.entry(stem).or_default().push(sample);
    }

    let mut families = Families::new();
    for (stem, mut samples) in by_stem {
        let has_one_kind = samples.iter().all(|sample| sample.kind == samples[0].kind);
        let kind = if has_one_kind {
            samples[0].kind
        } else {
            Kind::Untyped
        };
        let label_sets = BTreeSet::from_iter(samples.iter().map(|sample| &sample.labels));
        let has_equal_labels = label_sets.len() < samples.len();

        for sample in &mut samples {
            sample.kind = kind;
            if has_equal_labels {
                let source = sample.source.clone();
                sample.labels.insert("_objectname".to_owned(), source);
            }
        }
        let suffix = if kind == Kind::Counter { "_total" } else { "" };
        families.insert(format!("{stem}{suffix}"), samples);
    }
    families
}

fn stem(name: &str) -> &str {
    let mut stem = name;
    while let Some(shorter) = RESERVED_SUFFIXES
        .iter()
        .find_map(|suffix| stem.strip_suffix(suffix))
        && !shorter.is_empty()
    {
        stem = shorter;
    }
    stem
}
