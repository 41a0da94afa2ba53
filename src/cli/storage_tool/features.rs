//! Feature levels: defaults of a release, dependencies, and levels of a new cluster.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use kraftd_core::records::{FeatureLevelRecord, Record, VersionedRecord};
use kraftd_core::types::features::{
    FEATURES, Feature, KRAFT_VERSION, METADATA_VERSION, MetadataVersion,
};

use super::{DependenciesArgs, MappingArgs, print};

/// Prints the default level of every feature for a release.
pub(crate) fn version_mapping(args: &MappingArgs) -> anyhow::Result<ExitCode> {
    let newest = MetadataVersion::LATEST_PRODUCTION;
    let (level, text) = match &args.release_version {
        None => (newest, newest.name()),
        Some(text) => (MetadataVersion::from_version_string(text, true)?, &**text),
    };

    let mut lines = format!("{METADATA_VERSION}={} ({text})\n", level.level());
    for feature in &FEATURES {
        lines += &format!("{}={}\n", feature.name, feature.default_level(level));
    }
    Ok(print(&lines))
}

/// Prints the dependencies of each requested level.
pub(crate) fn feature_dependencies(args: &DependenciesArgs) -> anyhow::Result<ExitCode> {
    let mut lines = String::new();
    let result = args.feature.iter().try_for_each(|text| {
        lines += &describe_dependencies(text)?;
        lines.push('\n');
        Ok(())
    });

    // As in Kafka, the features before an invalid one are printed.
    let code = print(&lines);
    result.map(|()| code)
}

fn describe_dependencies(text: &str) -> anyhow::Result<String> {
    let (name, level) = text.split_once('=').with_context(|| {
        format!(
            "Invalid feature format: {text}. Expected format: 'feature=version' (e.g. \
             'group.version=1')"
        )
    })?;
    let level: i16 = level
        .parse()
        .ok()
        .with_context(|| format!("Invalid version format: {level} for feature {name}"))?;

    if name == METADATA_VERSION {
        let known = MetadataVersion::from_level(level)
            .with_context(|| format!("Unknown metadata.version {level}"))?;
        return Ok(format!(
            "{name}={level} ({}) has no dependencies.",
            known.name()
        ));
    }

    let feature = Feature::by_name(name).with_context(|| format!("Unknown feature: {name}"))?;
    let row = feature
        .at(level)
        .with_context(|| format!("Feature level {level} is not supported for feature {name}"))?;
    if row.dependencies.is_empty() {
        return Ok(format!("{name}={level} has no dependencies."));
    }

    let mut lines = vec![format!("{name}={level} requires:")];
    for (needed, at) in row.dependencies {
        let label = match MetadataVersion::from_level(*at) {
            Some(known) if *needed == METADATA_VERSION => format!(" ({})", known.name()),
            _ => String::new(),
        };
        lines.push(format!("    {needed}={at}{label}"));
    }
    Ok(lines.join("\n"))
}

/// The levels that `--release-version` and `--feature` request.
pub(super) struct FeatureLevels {
    pub(super) metadata_version: MetadataVersion,
    /// All features except metadata.version and kraft.version.
    others: BTreeMap<&'static str, i16>,
    /// Whether the log contains the voters (kraft.version 1).
    pub(super) is_dynamic: bool,
}

impl FeatureLevels {
    /// Parses and checks the options. `is_dynamic` says whether the other options and the config
    /// describe a dynamic quorum.
    ///
    /// # Errors
    /// An option is invalid.
    pub(super) fn of(
        release: Option<&str>,
        features: &[String],
        unstable: bool,
        is_dynamic: bool,
    ) -> anyhow::Result<Self> {
        let release = release
            .map(|text| MetadataVersion::from_version_string(text, unstable))
            .transpose()?;
        let requested = parse_feature_flags(features)?;
        let metadata_version = metadata_version(release, &requested, unstable)?;

        let mut others = BTreeMap::new();
        for feature in &FEATURES {
            let level = requested.get(feature.name).copied();
            let level = level.unwrap_or_else(|| feature.default_level(metadata_version));
            others.insert(feature.name, level);
        }
        for feature in &FEATURES {
            feature.validate(others[feature.name], |name| match name {
                METADATA_VERSION => Some(metadata_version.level()),
                _ => others.get(name).copied(),
            })?;
        }

        // kraft.version follows from the kind of the quorum, and has a control record of its own.
        match (requested.get(KRAFT_VERSION), is_dynamic) {
            (Some(0), true) => bail!(KRAFT_VERSION_0_ERROR),
            (Some(1), false) => bail!(KRAFT_VERSION_1_ERROR),
            _ => {}
        }
        others.remove(KRAFT_VERSION);

        Ok(Self {
            metadata_version,
            others,
            is_dynamic,
        })
    }

    /// The feature records that the first controller writes: metadata.version first, then by name.
    pub(super) fn records(&self) -> Vec<VersionedRecord> {
        let mut records = vec![feature_level_record(
            METADATA_VERSION,
            self.metadata_version.level(),
        )];
        let enabled = self.others.iter().filter(|(_, level)| **level > 0);
        records.extend(enabled.map(|(name, level)| feature_level_record(name, *level)));
        records
    }
}

const KRAFT_VERSION_0_ERROR: &str = "Cannot set kraft.version to 0 if controller.quorum.voters is \
    empty and one of the flags --standalone, --initial-controllers, or --no-initial-controllers \
    is used. For dynamic controllers support, try removing the --feature flag for kraft.version.";

const KRAFT_VERSION_1_ERROR: &str = "Cannot set kraft.version to 1 unless \
    controller.quorum.voters is empty and one of the flags --standalone, --initial-controllers, \
    or --no-initial-controllers is used. For dynamic controllers support, try using one of \
    --standalone, --initial-controllers, or --no-initial-controllers and removing \
    controller.quorum.voters.";

fn feature_level_record(name: &str, level: i16) -> VersionedRecord {
    let record = FeatureLevelRecord {
        name: name.to_owned(),
        feature_level: level,
        ..FeatureLevelRecord::default()
    };
    Record::FeatureLevel(record).at(0)
}

fn parse_feature_flags(features: &[String]) -> anyhow::Result<BTreeMap<String, i16>> {
    let mut requested = BTreeMap::new();
    for text in features {
        let (name, level) = text.split_once('=').with_context(|| {
            format!("Can't parse feature=level string {text}: equals sign not found.")
        })?;
        let level = level.parse().ok().with_context(|| {
            format!("Can't parse feature=level string {text}: unable to parse {level} as a short.")
        })?;

        if name != METADATA_VERSION && Feature::by_name(name).is_none() {
            let mut known = FEATURES.map(|feature| feature.name);
            known.sort_unstable();
            let known = known.join(", ");
            bail!("Unsupported feature: {name}. Supported features are: {known}");
        }
        requested.insert(name.to_owned(), level);
    }
    Ok(requested)
}

fn metadata_version(
    release: Option<MetadataVersion>,
    requested: &BTreeMap<String, i16>,
    unstable: bool,
) -> anyhow::Result<MetadataVersion> {
    let first = MetadataVersion::MINIMUM;
    let last = MetadataVersion::LATEST_TESTING;

    match (release, requested.get(METADATA_VERSION)) {
        (Some(_), Some(_)) => bail!(
            "Use --release-version instead of --feature metadata.version=X to avoid ambiguity."
        ),
        (Some(level), None) => Ok(level),
        (None, Some(&level)) => {
            let known = MetadataVersion::from_level(level).with_context(|| {
                format!(
                    "No MetadataVersion with feature level {level}. Valid feature levels are from \
                     {} to {}.",
                    first.level(),
                    last.level()
                )
            })?;
            if !unstable && !known.is_production() {
                bail!("{METADATA_VERSION} {} is not yet stable.", known.name());
            }
            Ok(known)
        }
        (None, None) if unstable => Ok(last),
        (None, None) => Ok(MetadataVersion::LATEST_PRODUCTION),
    }
}
