//! A broker without files: it registers, sends heartbeats and answers the queries for log ends.

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::BrokerHeartbeatRequest;
use kraftd_harness::mock_broker::{registration, respond};

use super::client::TIMEOUT;
use crate::harness::{CLUSTER_ID, call, connect, hold, now, read_frame, until};

/// One process of a broker. Its heartbeats end when the test drops it.
#[derive(Default)]
pub(super) struct Mock {
    pub(super) is_ready: AtomicBool,
    /// It accepts connections, and never answers.
    pub(super) hangs: AtomicBool,
    pub(super) slowest_heartbeat_us: AtomicU64,
}

impl Mock {
    /// Registers as after a crash, and stays fenced until it is ready.
    pub(super) fn start(id: i32, controller: u16) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let port = listener.local_addr().expect("bound").port();
        let request = registration(CLUSTER_ID, id, port);
        let (mut stream, mut epoch) = (connect(controller, None).expect("it listens"), -1);
        until("the old session has ended", TIMEOUT, || {
            let response = call(&mut stream, 4, &request).expect("a response");
            epoch = response.broker_epoch;
            response.error_code == 0
        });
        let mock = Arc::new(Self::default());
        let [beating, serving] = [(); 2].map(|()| Arc::downgrade(&mock));
        thread::spawn(move || {
            while let Some(mock) = beating.upgrade() {
                let request = BrokerHeartbeatRequest::default()
                    .with_broker_id(id.into())
                    .with_broker_epoch(epoch)
                    .with_current_metadata_offset(i32::MAX.into())
                    .with_want_fence(!mock.is_ready.load(SeqCst));
                let start = now();
                if call(&mut stream, 1, &request).is_err() {
                    return;
                }
                mock.slowest_heartbeat_us
                    .fetch_max(start.elapsed().as_micros() as u64, SeqCst);
                hold(Duration::from_millis(20));
            }
        });
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let hangs = serving.upgrade().is_none_or(|it| it.hangs.load(SeqCst));
                thread::spawn(move || serve(id, stream, hangs));
            }
        });
        mock
    }
}

fn serve(id: i32, mut stream: TcpStream, hangs: bool) -> anyhow::Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let request = read_frame(&mut stream)?;
        if !hangs {
            stream.write_all(&respond(id, request.into(), |_, _| ())?)?;
        }
    }
}
