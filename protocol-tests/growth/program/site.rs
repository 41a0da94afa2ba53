//! One generated cluster, and the processes that run on it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, ErrorKind, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use kraftd::inspection::source::past::Start;
use kraftd_harness::growth::quorum::CLUSTER;
use tempfile::TempDir;
use wait4::{ResUse, Wait4 as _};

use super::shapes::{BROKERS, PARTITIONS, TOPIC};

/// A stream of events has no end, so its row ends after this silence.
const STREAM_SILENCE: Duration = Duration::from_millis(100);
const POLL_PAUSE: Duration = Duration::from_millis(10);
const POLLS_MAX: usize = 6_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub(super) cpu_ms: f64,
    /// The peak of the whole process.
    pub(super) megabytes: f64,
}

impl From<ResUse> for Cost {
    fn from(used: ResUse) -> Self {
        Self {
            cpu_ms: (used.rusage.utime + used.rusage.stime).as_secs_f64() * 1e3,
            megabytes: used.rusage.maxrss as f64 / 1e6,
        }
    }
}

pub(super) struct Site {
    root: TempDir,
    /// The folder with `kraftd`, and with `generate` in its `examples`.
    build: PathBuf,
    /// The ports of the controller, of its HTTP, and of another process's HTTP.
    ports: [u16; 3],
    /// The offset of the oldest state.
    first: i64,
}

/// A process that runs until it is dropped.
pub(super) struct Server(Option<Child>);

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

impl Site {
    /// Formats and generates a directory, to which `add_shape` then adds.
    pub(super) fn new(build: &Path, add_shape: impl FnOnce(&Path) -> Result<()>) -> Result<Self> {
        let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
        let mut site = Self {
            root: tempfile::tempdir()?,
            build: build.to_path_buf(),
            ports: listeners.map(|listener| listener.local_addr().unwrap().port()),
            first: 0,
        };

        let config = [
            "process.roles=controller",
            "node.id=1",
            "log.dirs= DIR",
            "listeners=CONTROLLER:// NODE",
            "controller.listener.names=CONTROLLER",
            "controller.quorum.bootstrap.servers= NODE",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "kraftd.http.anonymous=all",
            // No broker runs, and the metadata must stay as it is.
            "broker.session.timeout.ms=3600000",
            "kraftd.broker.crash.detection=false",
            "metadata.log.max.record.bytes.between.snapshots=1000000000",
        ];
        let lines = config.map(|line| site.arguments(line).concat() + "\n");
        fs::write(site.path("CONFIG"), lines.concat())?;
        site.run("format --config CONFIG --cluster-id CLUSTER --standalone")?;

        let dir = site.path("DIR");
        let mut generate = Command::new(build.join("examples/generate"));
        generate.arg(&dir).arg(PARTITIONS.to_string());
        generate.env("BROKERS", BROKERS.to_string());
        ensure!(generate.status()?.success(), "the generator has failed");

        add_shape(&dir)?;
        site.first = Start::read(&dir).context("no history")?.offset.0;
        Ok(site)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name.to_lowercase())
    }

    /// The value of a word in capitals.
    fn fill_in(&self, word: &str) -> String {
        let [node, http, other_http] = self.ports.map(|port| format!("127.0.0.1:{port}"));
        match word {
            "DIR" | "CONFIG" | "NEW" | "FOLDER" => self.path(word).display().to_string(),
            "NODE" => node,
            "HTTP" => http,
            "OTHER_HTTP" => other_http,
            "CLUSTER" => CLUSTER.to_owned(),
            "TOPIC" => TOPIC.to_owned(),
            "FIRST" => self.first.to_string(),
            _ => word.to_owned(),
        }
    }

    fn arguments(&self, line: &str) -> Vec<String> {
        line.split(' ').map(|word| self.fill_in(word)).collect()
    }

    fn spawn(&self, line: &str) -> Result<Child> {
        // The last row may have left a file or a folder there.
        let _ = fs::remove_file(self.path("NEW"));
        let _ = fs::remove_dir_all(self.path("NEW"));

        let mut command = Command::new(self.build.join("kraftd"));
        command.args(self.arguments(line)).stdin(Stdio::null());
        command.env("XDG_CONFIG_HOME", self.root.path());
        // Only `container` reads these.
        command.env("CLUSTER_ID", CLUSTER);
        command.env("KRAFTD_FORMAT_OPTIONS", "--standalone");
        command.stdout(File::create(self.path("stdout"))?);
        command.stderr(File::create(self.path("stderr"))?);
        Ok(command.spawn()?)
    }

    fn errors(&self) -> String {
        fs::read_to_string(self.path("stderr")).unwrap_or_default()
    }

    pub(super) fn run(&self, line: &str) -> Result<Cost> {
        let used = self.spawn(line)?.wait4()?;

        // The exit codes 2 and 3 are answers, unless they come without output.
        let has_output = fs::metadata(self.path("stdout"))?.len() > 0;
        let is_answer = has_output && matches!(used.status.code(), Some(2 | 3));
        ensure!(
            used.status.success() || is_answer,
            "{line}: {}",
            self.errors()
        );
        Ok(used.into())
    }

    /// Starts a process, and waits until it is ready and has served the status page.
    pub(super) fn start(&self, line: &str) -> Result<Server> {
        let server = Server(Some(self.spawn(line)?));
        let address = self.fill_in(if line.contains("OTHER_HTTP") {
            "OTHER_HTTP"
        } else {
            "HTTP"
        });

        for _ in 0..POLLS_MAX {
            // A copy of a stopped node's log is never ready, but has caught up.
            let has_state = self.errors().contains("Caught up")
                || self.errors().contains("active controller in epoch");
            if has_state && get(&address, "/").is_ok_and(|status| status == 200) {
                return Ok(server);
            }
            #[expect(clippy::disallowed_methods, reason = "it polls a condition")]
            std::thread::sleep(POLL_PAUSE);
        }
        bail!("{line} does not start: {}", self.errors())
    }

    /// The cost of a request for the controller.
    pub(super) fn request(&self, controller: &Server, route: &str) -> Result<Cost> {
        let route = route
            .replace("TOPIC", TOPIC)
            .replace("FIRST", &self.fill_in("FIRST"));
        let process = PathBuf::from(format!("/proc/{}", controller.0.as_ref().unwrap().id()));
        // This resets the peak of the memory.
        fs::write(process.join("clear_refs"), "5")?;

        let before = nanoseconds_by_thread(&process)?;
        let status = get(&self.fill_in("HTTP"), &route)?;
        let after = nanoseconds_by_thread(&process)?;
        // can-stop says no with 409, and unknown with 503.
        let is_answer = route.contains("can-stop") && [409, 503].contains(&status);
        ensure!(status == 200 || is_answer, "{route}: status {status}");

        let used = after
            .iter()
            .map(|(id, time)| time - before.get(id).unwrap_or(&0));
        let memory = fs::read_to_string(process.join("status"))?;
        let peak = memory.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kilobytes: f64 = peak
            .context("no peak")?
            .trim_end_matches("kB")
            .trim()
            .parse()?;
        Ok(Cost {
            cpu_ms: used.sum::<u64>() as f64 / 1e6,
            megabytes: kilobytes / 1e3,
        })
    }
}

impl Server {
    /// Ends the process, and returns the cost of its whole life.
    pub(super) fn kill(mut self) -> Result<Cost> {
        self.0.as_mut().unwrap().kill()?;
        Ok(self.0.take().unwrap().wait4()?.into())
    }
}

/// The CPU time of each thread, from the scheduler's exact clock.
fn nanoseconds_by_thread(process: &Path) -> Result<BTreeMap<PathBuf, u64>> {
    let mut times = BTreeMap::new();
    for thread in fs::read_dir(process.join("task"))? {
        let path = thread?.path();
        // The thread may have ended.
        if let Ok(stat) = fs::read_to_string(path.join("schedstat")) {
            times.insert(path, stat.split(' ').next().unwrap().parse()?);
        }
    }
    Ok(times)
}

/// Reads a whole response, and returns its status.
fn get(address: &str, route: &str) -> Result<u16> {
    let mut stream = TcpStream::connect(address)?;
    write!(stream, "GET {route} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;

    let mut response = BufReader::new(stream);
    let mut first_line = String::new();
    response.read_line(&mut first_line)?;
    if route.contains("/changes") || route.contains("/events") {
        response.get_ref().set_read_timeout(Some(STREAM_SILENCE))?;
    }
    match io::copy(&mut response, &mut io::sink()) {
        Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error.into()),
        _ => Ok(first_line.split(' ').nth(1).context("no status")?.parse()?),
    }
}
