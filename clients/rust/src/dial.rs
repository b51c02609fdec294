//! Opens connections, and tells whether an idle one is still usable.

use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustix::net::{recv, RecvFlags};

use crate::error::Error;
use crate::listener;

/// The pause between a client's attempts to connect.
pub(crate) const RETRY: Duration = Duration::from_millis(20);
#[cfg(feature = "tls")]
const TLS_TIMEOUT: Duration = Duration::from_secs(10);

/// The TLS settings of a client. By default, the environment variables name the certificates.
#[derive(Clone, Default)]
pub(crate) struct Tls {
    #[cfg(feature = "tls")]
    config: Option<std::sync::Arc<rustls::ClientConfig>>,
}

// Nothing changes the configuration, so it need not cost the clients their unwind safety.
impl std::panic::UnwindSafe for Tls {}
impl std::panic::RefUnwindSafe for Tls {}

#[cfg(feature = "tls")]
impl Tls {
    pub(crate) fn new(config: std::sync::Arc<rustls::ClientConfig>) -> Tls {
        Tls { config: Some(config) }
    }
}

/// Connects once.
#[cfg_attr(not(feature = "tls"), allow(unused_variables))]
pub(crate) fn connect(path: &Path, tls: &Tls) -> Result<UnixStream, Error> {
    let failed = |e| Error::io(&format!("connect to {}", path.display()), e);
    if let Some(address) = path.to_str().and_then(|p| p.strip_prefix("weir+tls://")) {
        #[cfg(feature = "tls")]
        return crate::tls::connect(address, TLS_TIMEOUT, tls.config.clone()).map_err(failed);
        #[cfg(not(feature = "tls"))]
        return Err(Error::Invalid(format!("connect to {address}: this client was built without the tls feature")));
    }
    let stream = UnixStream::connect(path).map_err(failed)?;
    listener::check(&stream, path).map_err(failed)?;
    Ok(stream)
}

/// Reports whether a connect failed as it does while the daemon restarts, with time left for another.
pub(crate) fn worth_retrying(error: &Error, deadline: Instant) -> bool {
    let Error::Unknown { source: Some(e), .. } = error else { return false };
    matches!(e.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused | ErrorKind::Interrupted)
        && Instant::now() + RETRY < deadline
        && retries()
}

/// Reports whether a call waits for a daemon that is down.
pub(crate) fn retries() -> bool {
    !std::env::var_os("WEIR_CONNECT_RETRY").is_some_and(|value| value == "0")
}

/// Reports whether a connection is open and has no input, which would be mistaken for a reply.
pub(crate) fn is_idle(stream: impl AsFd) -> bool {
    matches!(recv(stream, &mut [0u8; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT), Err(Errno::AGAIN))
}

/// Returns the time `timeout` from now. `Duration::MAX` would overflow an `Instant`.
pub(crate) fn deadline(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(Duration::from_secs(u32::MAX.into()))
}
