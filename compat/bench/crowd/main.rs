//! All brokers of a generated cluster return after a power cut, as mocks on one thread.
//!
//! ```text
//! crowd DIR PORT...
//! ```
//!
//! `DIR` is the log directory of a voter, which `generate` has filled with `DOWN=1`. The ports are
//! those of all voters. The brokers take each of these stages together:
//!
//! 1. `download`: each fetches the leader's snapshot.
//! 2. `register`: each registers as after an unclean shutdown.
//! 3. `catch-up`: each fetches the log from its snapshot to the end of the registrations.
//! 4. `elect`: each is unfenced, and answers the queries about its logs, which are all equal. The
//!    stage ends when every partition has a committed leader.
//!
//! Real brokers would also each fetch the records of stages 2 and 4 as they come. Here one observer
//! does that for all, so that the leader's work for these stages can be measured apart from its
//! traffic.
//!
//! Each line of the output is a name and a number: `ready`, then the seconds of each stage, then
//! the counts of [`print_counts`]. Before each stage and before its end, the program reads a line
//! of its input, if that is open, so that the caller can measure the voters in between.

mod broker;
mod link;
mod log;
mod stored;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use tokio::task::{JoinSet, LocalSet, spawn_blocking, spawn_local};
use tokio::time::{Instant, timeout};

use self::broker::Broker;
use self::link::{Link, Quorum};
use self::stored::StoredCluster;

/// Long enough for the Java controller on a busy machine.
const STAGE_MAX: Duration = Duration::from_secs(360);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let args = Vec::from_iter(std::env::args().skip(1));
    let [dir, ports @ ..] = &args[..] else {
        bail!("usage: crowd DIR PORT...");
    };
    let ports = ports.iter().map(|port| port.parse());
    let quorum = Rc::new(Quorum::new(ports.collect::<Result<_, _>>()?));
    let cluster = StoredCluster::read(Path::new(dir))?;

    let result = LocalSet::new().run_until(play(&quorum, cluster)).await;
    quorum.print_retries();
    result
}

async fn play(quorum: &Rc<Quorum>, cluster: StoredCluster) -> Result<()> {
    let mut link = Link::new(quorum);
    let first_epoch = link.describe_quorum().await.epoch;
    let mut progress = log::observe(quorum, cluster.snapshot, cluster.offline);
    let mut brokers = Vec::new();
    for record in cluster.brokers {
        brokers.push(Broker::start(quorum, &cluster.id, record, progress.clone()).await?);
    }
    println!("ready\t{}", brokers.len());

    let brokers = stage("download", together(brokers, Broker::download)).await?;
    let brokers = stage("register", together(brokers, Broker::register)).await?;

    let registered = link.describe_quorum().await.high_watermark;
    let catch_up = async move |broker: &mut Broker| broker.catch_up(registered).await;
    let brokers = stage("catch-up", together(brokers, catch_up)).await?;

    let brokers = stage("elect", async {
        let brokers = together(brokers, Broker::unfence).await?;
        progress.wait_for(|now| now.offline == 0).await?;
        Ok(brokers)
    })
    .await?;

    let elections = link.describe_quorum().await.epoch - first_epoch;
    print_counts(&brokers, cluster.replicas, elections);

    // The leader would look into the crash of each broker, which is no part of the return.
    wait_for_caller().await
}

async fn wait_for_caller() -> Result<()> {
    spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
    Ok(())
}

fn print_counts(brokers: &[Broker], replicas: usize, elections: i32) {
    let sum = |count: fn(&Broker) -> usize| brokers.iter().map(count).sum::<usize>();

    // The quorum's new epochs.
    println!("elections\t{elections}");
    // Complete snapshots. A broker needs a second one if the leader deletes the log meanwhile.
    println!("downloads\t{}", sum(|broker| broker.downloads));
    println!("replicas\t{replicas}");
    // The replicas about whose log a comparison has asked.
    println!("asked\t{}", sum(Broker::asked_replicas));
}

async fn stage<T>(name: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
    wait_for_caller().await?;

    let start = Instant::now();
    let ended = timeout(STAGE_MAX, work).await;
    let result = ended.with_context(|| format!("`{name}` takes more than {STAGE_MAX:?}"))??;
    println!("{name}\t{:.3}", start.elapsed().as_secs_f64());
    Ok(result)
}

/// Runs a step of all brokers at once.
async fn together(
    brokers: Vec<Broker>,
    step: impl AsyncFn(&mut Broker) -> Result<()> + Copy + 'static,
) -> Result<Vec<Broker>> {
    let mut steps = JoinSet::new();
    for mut broker in brokers {
        steps.spawn_local(async move { step(&mut broker).await.map(|()| broker) });
    }

    let mut done = Vec::new();
    while let Some(broker) = steps.join_next().await {
        done.push(broker??);
    }
    Ok(done)
}

/// Starts a task that lasts for the whole run. Its failure ends the program, because a stage would
/// otherwise wait for it in vain.
fn in_background(task: impl Future<Output = Result<()>> + 'static) {
    spawn_local(async {
        if let Err(error) = task.await {
            eprintln!("Error: {error:#}");
            std::process::exit(1);
        }
    });
}
