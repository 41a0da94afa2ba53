//! `kraftd profile`: lists, saves, selects, shows and deletes profiles.

use std::fs::{self, DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Args, Subcommand};
use kraftd_config::PropertyOrigin;
use kraftd_config::client::BootstrapAddresses;

use super::check::{BROKERS, CONTROLLERS, ProfileFileKind};
use super::{CURRENT_PROFILE_FILE, Profiles, renewal};
use crate::cli::ignore::IgnoreArgs;
use crate::cli::{path, report};
use crate::inspection::tree::text::one_line;

const OVERRIDING_VARIABLES: [&str; 5] = [
    "KRAFTD_PROFILE",
    "KRAFTD_BOOTSTRAP_CONTROLLER",
    "KRAFTD_BOOTSTRAP_SERVER",
    "KRAFTD_COMMAND_CONFIG",
    "KRAFTD_BROKER_CONFIG",
];

/// Arguments of `profile`.
#[derive(Debug, Args)]
pub(in crate::cli) struct ProfileArgs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the profiles, and check their files. This is the default.
    List,
    /// Save bootstrap addresses and copies of client configs as a profile, and make it current.
    Save(SaveArgs),
    /// Print the files of a profile, without the values that may be secret.
    Show {
        /// The default is the current profile.
        name: Option<String>,
    },
    /// Delete a profile with its copies of the client configs.
    Delete {
        /// A saved profile.
        name: String,
    },
    /// Make a profile the current one.
    Use {
        /// A saved profile.
        name: String,
    },
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("address").multiple(true).required(true)))]
struct SaveArgs {
    /// A name for the cluster. A profile with this name is replaced.
    name: String,
    /// The controllers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_controller: Option<String>,
    /// Some brokers, separated by commas.
    #[arg(long, value_name = "HOST:PORT", group = "address")]
    bootstrap_server: Option<String>,
    /// A client config file with the security protocol and credentials.
    #[arg(long, value_name = "FILE", value_parser = path::parser())]
    command_config: Option<PathBuf>,
    /// A separate client config file for brokers, if they need different credentials.
    #[arg(long, value_name = "FILE", requires = "bootstrap_server", value_parser = path::parser())]
    broker_config: Option<PathBuf>,
    #[command(flatten)]
    ignore: IgnoreArgs,
}

pub(in crate::cli) fn run(args: &ProfileArgs) -> anyhow::Result<ExitCode> {
    let profiles = Profiles::locate(|name| std::env::var_os(name));
    for name in OVERRIDING_VARIABLES {
        if std::env::var_os(name).is_some_and(|value| !value.is_empty()) {
            report::note(&format!(
                "{name} overrides the current profile until you unset that environment variable"
            ));
        }
    }

    let name = match &args.action {
        None | Some(Action::List) => return list(&profiles),
        Some(Action::Show { name }) => return show(&profiles, name.clone()),
        Some(Action::Delete { name }) => return delete(&profiles, name),
        Some(Action::Save(args)) => {
            let old = profiles.ignore_rules(&args.name);
            save(&profiles, args)?;
            for rule in old.difference(&profiles.ignore_rules(&args.name)) {
                report::note(&format!(
                    "the profile no longer ignores {rule}; to keep ignoring those findings, repeat \
                     the command with --ignore '{rule}'"
                ));
            }
            &args.name
        }
        Some(Action::Use { name }) => profiles.read(name).map(|_| name)?,
    };

    let file = profiles.folder()?.join(CURRENT_PROFILE_FILE);
    let dir = profiles.path(name)?;
    let written = crate::cli::new_file::replace(&file, format!("{name}\n").as_bytes());
    written.with_context(|| cannot_write(&file))?;

    let line = format!("The current profile is {name}, in {}\n", dir.display());
    Ok(report::print_text(0, &line))
}

fn cannot_write(path: &Path) -> String {
    format!("cannot write {}", path.display())
}

fn list(profiles: &Profiles) -> anyhow::Result<ExitCode> {
    let mut text = String::new();
    let mut code = 0;
    for name in profiles.names() {
        let is_current = profiles.current().as_ref() == Some(&name);
        let mark = if is_current { '*' } else { ' ' };
        let description = match profiles.read(&name) {
            Ok(profile) => {
                let [controllers, brokers] = [profile.controllers, profile.brokers]
                    .map(|side| side.and_then(|side| side.servers))
                    .map(|servers| servers.unwrap_or_else(|| "-".into()));
                format!("controllers {controllers}, brokers {brokers}")
            }
            Err(error) => {
                code = 2;
                format!("{error:#}")
            }
        };
        text += &format!("{mark} {name}: {}\n", one_line(&description));
    }

    if text.is_empty() {
        let folder = profiles.folder()?.display();
        report::remark(&format!(
            "{folder} has no profile; see `kraftd profile save --help`"
        ));
    }
    Ok(report::print_text(code, &text))
}

fn show(profiles: &Profiles, name: Option<String>) -> anyhow::Result<ExitCode> {
    let name = name
        .or_else(|| profiles.current())
        .context("there is no current profile: pass a profile name")?;
    let profile = profiles.read(&name)?;

    let mut text = String::new();
    for side in profile.controllers.iter().chain(&profile.brokers) {
        text += &format!("# {}\n", side.file.display());
        for line in kraftd_config::read_lines(&side.file)? {
            if !line.has_public_name {
                let number = line.number;
                text += &format!("# line {number} is hidden: it may contain a secret\n");
                continue;
            }
            let is_public = super::check::is_safe_to_show(&line.key) && line.joins.is_empty();
            let value = if is_public { &line.value } else { "[hidden]" };
            text += &(one_line(&format!("{}={value}", line.key)) + "\n");
        }
    }
    Ok(report::print_unwrapped(0, &text))
}

/// Deletes a profile. Deletes nothing if its folder has other files, such as a keystore.
fn delete(profiles: &Profiles, name: &str) -> anyhow::Result<ExitCode> {
    let dir = profiles.existing_dir(name)?;
    let cannot = || format!("cannot delete {}", dir.display());
    let mut files = fs::read_dir(&dir).with_context(cannot)?.flatten();
    let own_names = [CONTROLLERS.file, BROKERS.file];
    if let Some(other) = files.find(|file| own_names.iter().all(|own| file.file_name() != *own)) {
        let path = other.path();
        bail!(
            "{} is not part of the profile: move it out of the profile's directory first",
            path.display()
        );
    }

    fs::remove_dir_all(&dir).with_context(cannot)?;
    if profiles.current().as_deref() == Some(name) {
        fs::remove_file(profiles.folder()?.join(CURRENT_PROFILE_FILE)).with_context(cannot)?;
    }
    let line = format!("Deleted the profile {name}\n");
    Ok(report::print_text(0, &line))
}

/// Saves a profile. The old one stays unless the new one is valid.
fn save(profiles: &Profiles, args: &SaveArgs) -> anyhow::Result<()> {
    let folder = profiles.folder()?;
    let dir = profiles.path(&args.name)?;
    let private = |path| DirBuilder::new().recursive(true).mode(0o700).create(path);
    private(folder).with_context(|| cannot_write(folder))?;
    let draft = tempfile::tempdir_in(folder).with_context(|| cannot_write(folder))?;

    let shared = args.command_config.as_deref();
    let has_controllers = args.bootstrap_controller.is_some() || args.broker_config.is_some();
    let sides = [
        (
            CONTROLLERS,
            has_controllers,
            shared,
            &args.bootstrap_controller,
        ),
        (
            BROKERS,
            args.bootstrap_server.is_some(),
            args.broker_config.as_deref().or(shared),
            &args.bootstrap_server,
        ),
    ];

    // The rules of `--ignore` go into the first file only.
    let mut ignore = args.ignore.line().map(|line| line + "\n");
    for (role, _, source, servers) in sides.iter().filter(|(_, is_wanted, ..)| *is_wanted) {
        let file = draft.path().join(role.file);
        let mut bytes = file_content(*role, *source, servers.as_deref())?;
        bytes.extend(ignore.take().unwrap_or_default().bytes());
        bytes.extend(
            source
                .and_then(renewal::origin_comment)
                .unwrap_or_default()
                .bytes(),
        );
        let created = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&file);
        let written =
            created.and_then(|mut new| new.write_all(&bytes).and_then(|()| new.sync_all()));
        written.with_context(|| cannot_write(&file))?;

        let name = source.unwrap_or_else(|| Path::new(role.file));
        super::check::read(file, name, *role)?;
    }

    private(&dir).with_context(|| cannot_write(&dir))?;
    for (role, is_wanted, ..) in sides {
        let file = dir.join(role.file);
        if is_wanted {
            fs::rename(draft.path().join(role.file), &file).with_context(|| cannot_write(&file))?;
        } else if file.exists() {
            fs::remove_file(&file).with_context(|| cannot_write(&file))?;
        }
    }
    Ok(())
}

/// The content of one file of a profile. The lines of `source` keep their numbers. Kafka's tools
/// refuse both kinds of bootstrap address at once.
fn file_content(
    role: ProfileFileKind,
    source: Option<&Path>,
    servers: Option<&str>,
) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(source) = source {
        let is_address = |key: &str| [CONTROLLERS.key, BROKERS.key].contains(&key);
        bytes = kraftd_config::without_keys(source, is_address)?;
        // Add an empty line, so that a backslash at the end of the copied file cannot join the next
        // property to its last value.
        bytes.extend(b"\n\n");
    }

    if let Some(servers) = servers {
        // A backslash or a line break would change the meaning of the properties file.
        let is_plain = |letter: char| letter == ' ' || letter.is_ascii_graphic() && letter != '\\';
        if !servers.chars().all(is_plain) {
            bail!("write the addresses as HOST:PORT,HOST:PORT");
        }

        // Check the addresses now, because a later error would blame a line of `source`. Addresses
        // with a config provider's variable can be checked only in the written file.
        if !servers.contains("${") {
            let addresses = BootstrapAddresses {
                text: servers,
                peers: role.peers,
                origin: Some(PropertyOrigin::Flag(role.flag)),
            };
            addresses.parse()?;
        }
        bytes.extend(format!("{}={servers}\n", role.key).bytes());
    }
    Ok(bytes)
}
