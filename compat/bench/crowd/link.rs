//! A connection that follows the leader of the quorum, as that of a broker does.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use bytes::{BufMut as _, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, RequestHeader, ResponseHeader, TopicName};
use kafka_protocol::protocol::{Decodable as _, Encodable as _, HeaderVersion as _, Request};
use rustix::net::RecvFlags;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::TcpStream;
use tokio::time::sleep;

/// As a broker's `reconnect.backoff.ms`.
const BACKOFF: Duration = Duration::from_millis(50);

/// With this flag, Linux drops the received bytes instead of copying them.
#[cfg(target_os = "linux")]
const WITHOUT_COPY: RecvFlags = RecvFlags::TRUNC;
#[cfg(not(target_os = "linux"))]
const WITHOUT_COPY: RecvFlags = RecvFlags::empty();

pub(crate) fn metadata_topic() -> TopicName {
    TopicName("__cluster_metadata".into())
}

pub(crate) fn check(error_code: i16) -> Result<()> {
    ResponseError::try_from_code(error_code).map_or(Ok(()), |error| Err(anyhow!("{error:?}")))
}

/// What all links share.
pub(crate) struct Quorum {
    ports: Vec<u16>,
    /// How often each error has made a broker repeat a request.
    retries: RefCell<BTreeMap<String, u32>>,
    /// The target of the bytes that nobody looks at.
    discarded: RefCell<Vec<u8>>,
}

impl Quorum {
    pub(crate) fn new(ports: Vec<u16>) -> Self {
        Self {
            ports,
            retries: RefCell::default(),
            discarded: RefCell::new(vec![0; 1 << 20]),
        }
    }

    pub(crate) fn print_retries(&self) {
        for (error, count) in self.retries.borrow().iter() {
            eprintln!("  {count} retries of {error}");
        }
    }
}

/// From the leader's DescribeQuorum.
#[derive(Clone, Copy)]
pub(crate) struct Leadership {
    pub(crate) epoch: i32,
    pub(crate) high_watermark: i64,
}

pub(crate) struct Link {
    quorum: Rc<Quorum>,
    connection: Option<Connection>,
}

impl Link {
    pub(crate) fn new(quorum: &Rc<Quorum>) -> Self {
        Self {
            quorum: quorum.clone(),
            connection: None,
        }
    }

    /// Repeats `attempt` until it succeeds, after each failure on a new connection to the leader.
    pub(crate) async fn retry<T>(
        &mut self,
        what: &str,
        mut attempt: impl AsyncFnMut(&mut Connection) -> Result<T>,
    ) -> T {
        loop {
            let mut connection = match self.connection.take() {
                Some(connection) => connection,
                None => self.connect().await,
            };
            match attempt(&mut connection).await {
                Ok(value) => {
                    self.connection = Some(connection);
                    return value;
                }
                Err(error) => {
                    let error = format!("{what}: {error}");
                    *self.quorum.retries.borrow_mut().entry(error).or_default() += 1;
                }
            }
            sleep(BACKOFF).await;
        }
    }

    pub(crate) async fn describe_quorum(&mut self) -> Leadership {
        self.retry("DescribeQuorum", Connection::describe_quorum)
            .await
    }

    async fn connect(&self) -> Connection {
        loop {
            for port in &self.quorum.ports {
                if let Ok(connection) = Connection::open(&self.quorum, *port).await {
                    return connection;
                }
            }
            sleep(BACKOFF).await;
        }
    }
}

/// A connection to the leader, with one request in flight.
pub(crate) struct Connection {
    quorum: Rc<Quorum>,
    stream: TcpStream,
    /// Each response reuses the memory of the previous one, if that has been dropped.
    buffer: BytesMut,
    pub(crate) leader_epoch: i32,
}

impl Connection {
    /// Fails if the voter is not the leader.
    async fn open(quorum: &Rc<Quorum>, port: u16) -> Result<Self> {
        let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        stream.set_nodelay(true)?;
        let mut connection = Self {
            quorum: quorum.clone(),
            stream,
            buffer: BytesMut::new(),
            leader_epoch: -1,
        };
        connection.leader_epoch = connection.describe_quorum().await?.epoch;
        Ok(connection)
    }

    async fn describe_quorum(&mut self) -> Result<Leadership> {
        let topic = TopicData::default()
            .with_topic_name(metadata_topic())
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.call(0, &request).await?;
        check(response.error_code)?;

        let partition = &response.topics[0].partitions[0];
        check(partition.error_code)?;
        ensure!(partition.high_watermark >= 0, "no high watermark yet");
        Ok(Leadership {
            epoch: partition.leader_epoch,
            high_watermark: partition.high_watermark,
        })
    }

    pub(crate) async fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response> {
        let length = self.send(version, request).await?;
        let mut frame = self.read(length).await?;
        ResponseHeader::decode(&mut frame, R::Response::header_version(version))?;
        R::Response::decode(&mut frame, version)
    }

    /// Returns the length of the response, which the caller must read or discard.
    pub(crate) async fn send<R: Request>(&mut self, version: i16, request: &R) -> Result<usize> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_client_id(Some("crowd".into()));
        let mut frame = vec![0; 4];
        header.encode(&mut frame, R::header_version(version))?;
        request.encode(&mut frame, version)?;
        let length = u32::try_from(frame.len() - 4)?;
        frame[..4].copy_from_slice(&length.to_be_bytes());

        self.stream.write_all(&frame).await?;
        Ok(self.stream.read_u32().await? as usize)
    }

    pub(crate) async fn read(&mut self, length: usize) -> Result<Bytes> {
        self.buffer.reserve(length);
        while self.buffer.len() < length {
            let missing = length - self.buffer.len();
            let mut rest = (&mut self.buffer).limit(missing);
            let count = self.stream.read_buf(&mut rest).await?;
            ensure!(count > 0, "the connection has closed");
        }
        Ok(self.buffer.split().freeze())
    }

    pub(crate) async fn discard(&mut self, mut length: usize) -> Result<()> {
        while length > 0 {
            let receive = || -> io::Result<usize> {
                let mut target = self.quorum.discarded.borrow_mut();
                let most = length.min(target.len());
                Ok(rustix::net::recv(&self.stream, &mut target[..most], WITHOUT_COPY)?.1)
            };
            let count = self.stream.async_io(Interest::READABLE, receive).await?;
            ensure!(count > 0, "the connection has closed");
            length -= count;
        }
        Ok(())
    }
}
