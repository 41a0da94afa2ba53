//! kraftd under the name `java`: it runs `kafka.Kafka` with the file of a controller itself, and
//! hands every other command line to the real JVM.

use std::env;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::{Context as _, anyhow, bail};
use clap::Parser;
use kraftd_config::jvm::{self, Options};
use kraftd_config::{exporter, jaas, log4j};
use kraftd_core::types::quote;

use super::report;
use super::start::{self, LaunchContext};
use super::usage::StartArgs;
use crate::runtime::huge_pages::InheritedHugePages;

/// The variable that names the real JVM if `PATH` has none, or has another one.
const JVM_HOME_VAR: &str = "KRAFTD_JAVA_HOME";
/// The variable that counts how often a process and its ancestors were handed over to a wrapper of
/// the JVM. JVMs start others, but only a loop reaches the limit.
const EXEC_DEPTH_VAR: &str = "KRAFTD_JAVA_DEPTH";
const EXEC_DEPTH_MAX: u32 = 8;
/// The exit code of a shell for a command that it does not find.
const EXIT_COMMAND_NOT_FOUND: u8 = 127;

/// The name prefixes of the Java system properties that kraftd reads or that make no difference.
/// The first log line lists all other properties as ignored.
const KNOWN_PROPERTY_PREFIXES: [&str; 16] = [
    jaas::PROPERTY,
    jvm::PREFER_IPV4_STACK,
    jvm::PREFER_IPV6_ADDRESSES,
    log4j::LOG_DIR,
    "log4j.configuration",
    "log4j2.configurationFile",
    "java.security.krb5.conf",
    "javax.net.ssl.trustStore",
    "org.apache.kafka.sasl.oauthbearer.allowed.",
    "http.nonProxyHosts",
    "http.proxyHost",
    "http.proxyPort",
    "https.proxyHost",
    "https.proxyPort",
    "java.awt.headless",
    "file.encoding",
];

#[derive(Parser)]
#[command(name = "kafka.Kafka", no_binary_name = true)]
struct KafkaServerArgs {
    #[command(flatten)]
    args: StartArgs,
}

/// Runs the arguments of `java`.
pub(super) fn run(line: &[String], huge_pages: InheritedHugePages) -> anyhow::Result<ExitCode> {
    let words = match jvm::split(line).1 {
        [class, words @ ..] if class == "kafka.Kafka" && !words.is_empty() => words,
        _ => return Ok(exec_real_jvm(huge_pages)),
    };
    if let Err(reason) = check_controller_only(words) {
        report::note(&format!(
            "starting the JVM instead of kraftd for {}: {reason:#}",
            quote(&words[0])
        ));
        return Ok(exec_real_jvm(huge_pages));
    }

    let mut platform = LaunchContext {
        greeting: Some(ignored_options_notice(jvm::options())),
        ..LaunchContext::default()
    };
    match log4j::read(jvm::options()) {
        Ok(logging) => {
            let unsupported = logging.iter().flat_map(|log4j| &log4j.outputs.unsupported);
            platform.warnings = unsupported.map(ToString::to_string).collect();
            platform.log4j = logging;
        }
        Err(error) => {
            let effect = "kraftd logs only to stderr, and takes its levels from RUST_LOG";
            platform.warnings.push(format!("{error:#}. {effect}"));
        }
    }

    match KafkaServerArgs::try_parse_from(words) {
        Ok(server) => start::run(&server.args, &platform),
        Err(error) => bail!("{}", error.to_string().trim()),
    }
}

/// Checks that `FILE [--override KEY=VALUE]...` describes a node that is only a controller.
fn check_controller_only(words: &[String]) -> anyhow::Result<()> {
    let overrides = words.windows(2).filter_map(|pair| match &*pair[0] {
        "--override" => Some(pair[1].clone()),
        _ => pair[1].strip_prefix("--override=").map(str::to_owned),
    });
    let file = Path::new(&words[0]);
    // Reading a pipe here would leave it empty for the controller or the JVM.
    if fs::metadata(file).is_ok_and(|found| !found.is_file()) {
        bail!("it is not a regular file");
    }

    // Keep only the reason: the caller names the file, and the JVM that starts instead reports the
    // error itself.
    let roles = kraftd_config::read_roles(file, &Vec::from_iter(overrides))
        .map_err(|finding| anyhow!(finding.rule))?;
    if roles != ["controller"] {
        let roles = quote(&roles.join(","));
        bail!("it has process.roles={roles}, not controller");
    }
    Ok(())
}

/// The log line that lists the JVM options that kraftd drops: only their names, since values can be
/// passwords.
fn ignored_options_notice(options: &Options) -> String {
    let agents = options
        .agents()
        .filter(|(_, argument)| !exporter::is_exporter(argument));
    let agents = agents.map(|(jar, _)| jar);

    let names = options.words().filter_map(|word| word.split('=').next());
    let names = names.filter(|name| match name.strip_prefix("-D") {
        Some(name) => !KNOWN_PROPERTY_PREFIXES
            .iter()
            .any(|start| name.starts_with(start)),
        None => name.starts_with('@') || name.starts_with("-agent"),
    });

    let mut dropped: Vec<_> = agents
        .map(|jar| format!("-javaagent:{}", quote(jar)))
        .collect();
    dropped.extend(names.map(quote));
    dropped.dedup();
    dropped.insert(0, "the JVM's options for memory and tuning".to_owned());
    format!(
        "kraftd is running instead of the Java controller, without JMX. It ignores {}",
        dropped.join(", ")
    )
}

/// Replaces this process by the real JVM, which inherits what a direct start would give it.
///
/// Rust's runtime makes two changes before `main` that cannot be undone, because it keeps no trace
/// of the former state. It opens `/dev/null` for a closed standard stream. And SIGPIPE gets its
/// default action even if it was ignored, which is harmless: a JVM installs its own handler.
fn exec_real_jvm(huge_pages: InheritedHugePages) -> ExitCode {
    if let Err(error) = huge_pages.restore() {
        report::note(&format!(
            "the JVM starts without transparent huge pages: {error}"
        ));
    }

    let error = match real_java() {
        Ok(mut java) => {
            let error = java.args(env::args_os().skip(1)).exec();
            anyhow!("{}: {error}", java.get_program().display())
        }
        Err(error) => error,
    };
    report::note(&format!("this command needs a real JVM, but {error:#}"));
    ExitCode::from(EXIT_COMMAND_NOT_FOUND)
}

/// The command for the real JVM. A wrapper script or another copy of kraftd gets an environment
/// that does not lead it back to this program.
fn real_java() -> anyhow::Result<Command> {
    let identity = |file: Metadata| (file.dev(), file.ino());
    let own = env::current_exe().and_then(fs::metadata).map(identity);
    let own = own.context("kraftd cannot find its own executable")?;
    let is_own =
        |folder: &Path| fs::metadata(folder.join("java")).is_ok_and(|java| identity(java) == own);
    let bin = |variable| {
        let home = env::var_os(variable).filter(|home| !home.is_empty())?;
        Some(Path::new(&home).join("bin"))
    };

    // Without KRAFTD_JAVA_HOME, the real JVM is the first `java` in PATH that is not this program.
    let path = env::var_os("PATH").unwrap_or_default();
    let (removed, path): (Vec<PathBuf>, Vec<_>) =
        env::split_paths(&path).partition(|folder| is_own(folder));
    let has_java = |folder: &&PathBuf| {
        let file = fs::metadata(folder.join("java"));
        folder.is_absolute() && file.is_ok_and(|java| java.is_file() && java.mode() & 0o111 != 0)
    };
    let folder = match bin(JVM_HOME_VAR) {
        Some(folder) if is_own(&folder) => bail!("{JVM_HOME_VAR} points to kraftd, not to a JVM"),
        Some(folder) => folder,
        None => path.iter().find(has_java).cloned().with_context(|| {
            format!(
                "PATH has no other java: set {JVM_HOME_VAR} to the former JAVA_HOME, the home of \
                 a real JVM"
            )
        })?,
    };

    let mut java = Command::new(folder.join("java"));
    if is_in_java_home(&folder.join("java")) {
        return Ok(java);
    }

    let depth = env::var(EXEC_DEPTH_VAR)
        .ok()
        .and_then(|text| text.parse().ok())
        .unwrap_or(0_u32);
    if depth >= EXEC_DEPTH_MAX {
        let folder = folder.display();
        bail!("{folder}/java leads back to kraftd: set {JVM_HOME_VAR} to the home of a JVM");
    }

    java.env(EXEC_DEPTH_VAR, (depth + 1).to_string());
    if !removed.is_empty() {
        java.env("PATH", env::join_paths(path)?);
    }
    if bin("JAVA_HOME").is_some_and(|folder| is_own(&folder)) {
        java.env_remove("JAVA_HOME");
    }
    Ok(java)
}

/// Whether `java` is, or links to, the launcher of a JDK or JRE, which finds its JVM through
/// `lib/jvm.cfg` and never looks for another `java`.
fn is_in_java_home(java: &Path) -> bool {
    let Ok(java) = java.canonicalize() else {
        return false;
    };
    let home = java.ancestors().nth(2);
    home.is_some_and(|home| home.join("lib/jvm.cfg").exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn greeting_names_what_is_dropped_without_values() {
        let options = Options::of(
            "-Xmx1G -Djava.security.auth.login.config=a -Dkey.password=hush -cp x -Dport \
             -javaagent:/a/jolokia.jar=password=hush -javaagent:/jmx_prometheus.jar=1:b",
        );
        let line = ignored_options_notice(&options);
        let end = "tuning, -javaagent:/a/jolokia.jar, -Dkey.password, -Dport";
        assert!(line.ends_with(end), "{line}");
    }
}
