//! Forwards TCP connections. A test decides which connections pass, and when their bytes do.

use std::io::{self, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

/// Serves each connection on a thread of its own, until the listener is shut down.
pub fn accept_in_background(
    listener: TcpListener,
    serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static,
) {
    thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok) {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
}

/// Copies all bytes in both directions, beginning with those that the caller has read to identify
/// the client.
pub fn forward(client: &TcpStream, mut server: &TcpStream, already_read: &[u8]) -> io::Result<()> {
    server.write_all(already_read)?;

    let copy = |mut from: &TcpStream, mut to: &TcpStream| io::copy(&mut from, &mut to).map(drop);
    relay(
        client,
        server,
        || copy(client, server),
        || copy(server, client),
    );
    Ok(())
}

/// Runs both directions of a connection. The end of either direction closes the connection, and so
/// ends the other one.
pub fn relay(
    client: &TcpStream,
    server: &TcpStream,
    pass_requests: impl FnOnce() -> io::Result<()>,
    pass_responses: impl FnOnce() -> io::Result<()> + Send,
) {
    // Errors are ignored: tests kill the processes at both ends at any time.
    let _ = client.set_nodelay(true);
    let _ = server.set_nodelay(true);

    thread::scope(|scope| {
        scope.spawn(|| {
            let _ = pass_responses();
            let _ = client.shutdown(Shutdown::Both);
        });

        let _ = pass_requests();
        let _ = server.shutdown(Shutdown::Both);
        // The client must not see the close before a response that is still held back.
        let _ = client.shutdown(Shutdown::Read);
    });
}
