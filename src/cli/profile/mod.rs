//! Saved connections. A profile is a folder with up to two files of Kafka clients, which Kafka's
//! tools accept too: one for the controllers, and one for the brokers.

mod check;
pub(super) mod command;
pub(super) mod renewal;

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use kraftd_core::types::quote;

pub(super) use self::check::ProfileFile;
use self::check::{BROKERS, CONTROLLERS, ProfileFileKind};

pub(super) const FOLDER_VARIABLE: &str = "KRAFTD_PROFILES";
/// The file with the name of the current profile.
const CURRENT_PROFILE_FILE: &str = "current";

pub(super) struct Profile {
    pub(super) controllers: Option<ProfileFile>,
    pub(super) brokers: Option<ProfileFile>,
}

impl Profile {
    fn read(dir: &Path) -> anyhow::Result<Self> {
        let side = |role: ProfileFileKind| {
            let file = dir.join(role.file);
            let exists = file.symlink_metadata().is_ok();
            let read = || check::read(file.clone(), &file, role);
            exists.then(read).transpose()
        };
        let controllers = side(CONTROLLERS)?;
        let brokers = side(BROKERS)?;

        if controllers
            .iter()
            .chain(&brokers)
            .all(|side| side.servers.is_none())
        {
            bail!(
                "{} has no bootstrap address: it needs {} in {}, or {} in {}",
                dir.display(),
                CONTROLLERS.key,
                CONTROLLERS.file,
                BROKERS.key,
                BROKERS.file
            );
        }
        Ok(Self {
            controllers,
            brokers,
        })
    }
}

/// The folder of all profiles; `None` without a home directory.
pub(super) struct Profiles(Option<PathBuf>);

impl Profiles {
    pub(super) fn locate(variable: impl Fn(&str) -> Option<OsString>) -> Self {
        let path = |name| {
            variable(name)
                .filter(|text| !text.is_empty())
                .map(PathBuf::from)
        };
        let settings = path("XDG_CONFIG_HOME").or_else(|| Some(path("HOME")?.join(".config")));
        Self(path(FOLDER_VARIABLE).or_else(|| Some(settings?.join("kraftd"))))
    }

    fn folder(&self) -> anyhow::Result<&Path> {
        let missing = || {
            format!(
                "cannot locate the directory for connection profiles: set HOME or {FOLDER_VARIABLE}"
            )
        };
        self.0.as_deref().with_context(missing)
    }

    fn path(&self, name: &str) -> anyhow::Result<PathBuf> {
        let is_valid = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        if name.is_empty()
            || name.starts_with(['.', '-'])
            || name == CURRENT_PROFILE_FILE
            || !name.chars().all(is_valid)
        {
            bail!(
                "'{}' is not a valid profile name: use letters, digits, '.', '_' and '-'",
                quote(name)
            );
        }
        Ok(self.folder()?.join(name))
    }

    fn names(&self) -> Vec<String> {
        let entries = self.0.iter().flat_map(fs::read_dir).flatten().flatten();
        let mut names = Vec::from_iter(entries.flat_map(|entry| entry.file_name().into_string()));
        names.retain(|name| self.path(name).is_ok_and(|path| path.is_dir()));
        names.sort_unstable();
        names
    }

    pub(super) fn current(&self) -> Option<String> {
        let text = fs::read_to_string(self.0.as_ref()?.join(CURRENT_PROFILE_FILE)).ok()?;
        let (text, _) = encoding_rs::UTF_8.decode_with_bom_removal(text.as_bytes());
        let name = text.trim();
        (!name.is_empty()).then(|| name.to_owned())
    }

    pub(super) fn read(&self, name: &str) -> anyhow::Result<Profile> {
        Profile::read(&self.existing_dir(name)?)
    }

    /// The `--ignore` rules of the profile `name`; empty if the profile is missing or invalid.
    fn ignore_rules(&self, name: &str) -> BTreeSet<String> {
        let profile = self.read(name).into_iter();
        let sides = profile.flat_map(|profile| [profile.controllers, profile.brokers]);
        let all = Vec::from_iter(sides.filter_map(|side| side?.ignore)).join(",");
        all.split(',')
            .map(|rule| rule.trim().to_owned())
            .filter(|rule| !rule.is_empty())
            .collect()
    }

    fn existing_dir(&self, name: &str) -> anyhow::Result<PathBuf> {
        let dir = self.path(name)?;
        if !dir.is_dir() {
            let folder = self.folder()?.display();
            bail!(
                "{folder} has no profile {name}: `kraftd profile` lists the saved connection \
                 profiles"
            );
        }
        Ok(dir)
    }
}
