//! The stream type of all connections: incoming and outgoing, plain and encrypted.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::connect_error::ConnectError;

/// A connection, after the handshake if it uses TLS.
#[derive(Debug)]
pub enum Stream {
    /// A connection without TLS.
    Plain(TcpStream),
    /// A TLS connection that the peer has opened.
    Accepted(Box<tokio_rustls::server::TlsStream<TcpStream>>),
    /// A TLS connection that this node has opened, with the reason if it withheld its certificate:
    /// in TLS 1.3, the server objects only after the handshake.
    Connected(
        Box<tokio_rustls::client::TlsStream<TcpStream>>,
        Option<String>,
    ),
}

impl Stream {
    /// The underlying TCP connection.
    #[must_use]
    pub fn tcp(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Accepted(stream) => stream.get_ref().0,
            Self::Connected(stream, _) => stream.get_ref().0,
        }
    }
}

/// Whether the peer ended the connection with a TLS alert.
pub(super) fn is_alert(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(tls, Some(rustls::Error::AlertReceived(_)))
}

macro_rules! delegate {
    ($self:ident, $method:ident($($argument:expr),*)) => {
        match $self.get_mut() {
            Stream::Plain(stream) => Pin::new(stream).$method($($argument),*),
            Stream::Accepted(stream) => Pin::new(stream.as_mut()).$method($($argument),*),
            Stream::Connected(stream, _) => Pin::new(stream.as_mut()).$method($($argument),*),
        }
    };
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = self.as_mut();
        delegate!(stream, poll_read(cx, buf)).map_err(|error| match &*self {
            Self::Connected(_, Some(reason)) if is_alert(&error) => {
                let explained = ConnectError::certificate_withheld(reason.clone());
                io::Error::new(error.kind(), explained)
            }
            _ => error,
        })
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self, poll_write(cx, buf))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self, poll_shutdown(cx))
    }
}
