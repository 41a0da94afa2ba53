//! Lists how a Kafka release differs from the reference release: schemas, keys and levels.
//!
//! `make release-diff` fetches the jars, and runs this program in the root of the repository.

mod compare;

use std::fs::{self, File};
use std::path::{Path, PathBuf, absolute};
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};

use compare::Table;

/// The jars that contain the controller's schemas.
const SCHEMA_JARS: [&str; 3] = ["clients", "metadata", "raft"];
/// The broker session with which `compat/record.sh` records `levels/outcomes.tsv`.
const SESSION_MS: &str = "600000";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [reference, other] = arguments.as_slice() else {
        eprintln!("Name two releases: the reference, and the one to compare with it.");
        return ExitCode::FAILURE;
    };
    println!("Changes from Kafka {reference} (the reference) to {other}");
    let (reference, other) = (Release { name: reference }, Release { name: other });
    // A recorder that no longer compiles must not hide the other parts.
    let compared = [
        report("Schemas", schemas(&reference, &other)),
        report("Server keys", server_keys(&reference, &other)),
        report("Resource keys", resource_keys(&reference, &other)),
        report("Ranges of levels", levels(&reference, &other)),
    ];
    if compared.contains(&false) {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    }
}

/// Prints one part, and returns whether it could be compared.
fn report(part: &str, differences: Result<Vec<String>>) -> bool {
    match &differences {
        Ok(entries) => {
            println!("\n{part} that differ: {}", entries.len());
            for line in entries.iter().flat_map(|entry| entry.lines()) {
                println!("  {line}");
            }
        }
        Err(error) => eprintln!("\n{part} were not compared: {error:#}."),
    }
    differences.is_ok()
}

fn schemas(reference: &Release<'_>, other: &Release<'_>) -> Result<Vec<String>> {
    Ok(compare::differences(
        &reference.schemas()?,
        &other.schemas()?,
    ))
}

fn server_keys(reference: &Release<'_>, other: &Release<'_>) -> Result<Vec<String>> {
    let ours = compare::keys(&reference.fixture("config/defaults.tsv")?);
    Ok(compare::differences(&ours, &other.keys("server-keys")?))
}

/// No fixture lists these keys, so both tables come from the jars.
fn resource_keys(reference: &Release<'_>, other: &Release<'_>) -> Result<Vec<String>> {
    let ours = reference.keys("resource-keys")?;
    Ok(compare::differences(&ours, &other.keys("resource-keys")?))
}

fn levels(reference: &Release<'_>, other: &Release<'_>) -> Result<Vec<String>> {
    let ours = reference.fixture("levels/outcomes.tsv")?;
    let ours = compare::playable(&ours, &other.schemas()?);
    let folder = other.empty_folder("levels")?;
    let table = folder.join("outcomes.tsv");
    fs::write(&table, &ours).with_context(|| format!("cannot write {}", table.display()))?;
    other.record("LevelRecorder", &folder, &["outcomes.tsv", SESSION_MS])?;
    compare::levels(&ours, &read(&table)?)
}

struct Release<'a> {
    name: &'a str,
}

impl Release<'_> {
    fn fixture(&self, file: &str) -> Result<String> {
        read(&Path::new("fixtures").join(self.name).join(file))
    }

    fn keys(&self, kind: &str) -> Result<Table> {
        let folder = self.empty_folder(kind)?;
        self.record(
            "ConfigRecorder",
            &folder,
            &[&format!("--{kind}"), "keys.tsv"],
        )?;
        Ok(compare::keys(&read(&folder.join("keys.tsv"))?))
    }

    fn jars(&self) -> Result<PathBuf> {
        let folder = Path::new("compat/java/jars").join(self.name);
        ensure!(
            folder.is_dir(),
            "{} is missing; 'make release-diff' fetches it",
            folder.display()
        );
        Ok(absolute(folder)?)
    }

    fn empty_folder(&self, part: &str) -> Result<PathBuf> {
        let folder = Path::new("target/release-diff").join(self.name).join(part);
        let failure = || format!("cannot prepare {}", folder.display());
        if folder.exists() {
            fs::remove_dir_all(&folder).with_context(failure)?;
        }
        fs::create_dir_all(&folder).with_context(failure)?;
        Ok(folder)
    }

    fn schemas(&self) -> Result<Table> {
        let folder = self.empty_folder("schemas")?;
        for name in SCHEMA_JARS {
            let jar = self.jars()?.join(format!("kafka-{name}-{}.jar", self.name));
            run(
                Command::new("jar").arg("xf").arg(jar).arg("common/"),
                &folder,
            )?;
        }
        let mut schemas = Vec::new();
        for part in ["common/message", "common/metadata"] {
            let files = fs::read_dir(folder.join(part))
                .with_context(|| format!("the jars of {} have no folder {part}", self.name))?;
            for file in files {
                let path = file?.path();
                if path.extension().is_some_and(|ending| ending == "json") {
                    let schema = compare::parse(&read(&path)?);
                    schemas
                        .push(schema.with_context(|| format!("cannot parse {}", path.display()))?);
                }
            }
        }
        Ok(compare::schemas(&schemas))
    }

    /// Runs a recorder in `folder`. Compiles it against this release, so that the compiler names
    /// each class that Kafka has moved.
    fn record(&self, recorder: &str, folder: &Path, arguments: &[&str]) -> Result<()> {
        let class_path = format!("classes:{}/*", self.jars()?.display());
        let sources = absolute("compat/java/src")?;
        let logging = absolute("compat/java/conf/log4j2-tools.properties")?;
        let mut javac = Command::new("javac");
        javac
            .args(["-J-XX:TieredStopAtLevel=1", "-proc:none", "-d", "classes"])
            .args(["-cp", &class_path, "-sourcepath"])
            .arg(&sources)
            .arg(sources.join(format!("kraftd/compat/{recorder}.java")));
        run(&mut javac, folder)?;
        let mut java = Command::new("java");
        java.args(["-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", &class_path])
            .arg(format!("-Dlog4j2.configurationFile={}", logging.display()))
            .arg(format!("kraftd.compat.{recorder}"))
            .args(arguments);
        run(&mut java, folder)
    }
}

/// Runs a program of the JDK in `folder`, and keeps its output there.
fn run(command: &mut Command, folder: &Path) -> Result<()> {
    let program = command.get_program().display().to_string();
    let path = folder.join(format!("{program}.log"));
    let log = File::create(&path).with_context(|| format!("cannot write {}", path.display()))?;
    let status = command
        .current_dir(folder)
        .stdout(log.try_clone()?)
        .stderr(log)
        .status()
        .with_context(|| format!("cannot start '{program}', which is part of the JDK"))?;
    ensure!(
        status.success(),
        "'{program}' failed; see {}",
        path.display()
    );
    Ok(())
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}
