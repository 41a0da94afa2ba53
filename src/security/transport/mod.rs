//! Streams between this node and others: plain TCP or TLS, in both directions.

pub mod aside;
pub mod bind;
mod clock;
mod connect_error;
pub mod http;
mod http_error;
pub mod kubernetes;
mod location;
pub mod oauth;
mod stream;
mod tls;

pub use self::clock::wall_clock;
pub use self::connect_error::TlsFailure;
pub use self::stream::Stream;
pub use self::tls::revalidation::ClientCertificate;
pub use self::tls::server_name;
pub use self::tls::{AcceptError, Expiry, SelfTest, Tls, TlsConfigError, Urgency, fuzz};
