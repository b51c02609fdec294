//! TLS connections to a remote weir. See docs/spec/wire.md, "Over the network".

use std::env;
use std::io::{self, Error, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use rustix::event::{poll, PollFd, PollFlags};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::codec::{self, Durability, Type};

const BUFFER: usize = 16 << 10;

fn other(what: &str, e: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Other, format!("{what}: {e}"))
}

/// Loads the certificates from the file named by an environment variable.
fn certificates(variable: &str) -> io::Result<Vec<CertificateDer<'static>>> {
    let file = env::var(variable).unwrap_or_default();
    let all = CertificateDer::pem_file_iter(file).and_then(Iterator::collect);
    all.map_err(|e: rustls::pki_types::pem::Error| other(variable, e))
}

fn config() -> io::Result<ClientConfig> {
    let mut roots = RootCertStore::empty();
    if env::var_os("WEIR_TLS_CA").is_some_and(|v| !v.is_empty()) {
        roots.add_parsable_certificates(certificates("WEIR_TLS_CA")?);
    } else {
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    }
    let key = PrivateKeyDer::from_pem_file(env::var("WEIR_TLS_KEY").unwrap_or_default())
        .map_err(|e| other("WEIR_TLS_KEY", e))?;
    let chain = certificates("WEIR_TLS_CERT")?;
    // Use ring: the other provider needs more than a C compiler to build.
    #[allow(deprecated)]
    let provider = rustls::crypto::ring::default_provider();
    ClientConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .and_then(|c| c.with_root_certificates(roots).with_client_auth_cert(chain, key))
        .map_err(|e| other("TLS", e))
}

/// Connects to `HOST:PORT` and returns a socket that a background thread relays over TLS.
pub(crate) fn connect(address: &str, timeout: Duration, given: Option<Arc<ClientConfig>>) -> io::Result<UnixStream> {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let name = ServerName::try_from(host.to_owned()).map_err(|e| other(host, e))?;
    let config = match given {
        Some(config) => config,
        None => Arc::new(config()?),
    };
    let mut tls = ClientConnection::new(config, name).map_err(|e| other("TLS", e))?;
    let mut last = Error::new(ErrorKind::NotFound, "the host name did not resolve");
    let mut tcp = None;
    for to in address.to_socket_addrs()? {
        match TcpStream::connect_timeout(&to, timeout) {
            Ok(stream) => {
                tcp = Some(stream);
                break;
            }
            Err(e) => last = e,
        }
    }
    let mut tcp = tcp.ok_or(last)?;
    tcp.set_nodelay(true)?;
    tcp.set_read_timeout(Some(timeout))?;
    tcp.set_write_timeout(Some(timeout))?;
    // The daemon verifies the client certificate after the client's handshake completes, so only a
    // reply proves that it was accepted.
    let mut probe = Vec::new();
    codec::append_frame(&mut probe, Type::HealthCheck, Durability::Durable, &[]);
    let mut stream = rustls::Stream::new(&mut tls, &mut tcp);
    stream.write_all(&probe)?;
    stream.read_exact(&mut probe)?;
    let (ours, inner) = UnixStream::pair()?;
    tcp.set_nonblocking(true)?;
    inner.set_nonblocking(true)?;
    // Relay errors can be ignored: when one end fails, the other sees EOF.
    thread::Builder::new().name("weir-tls".into()).spawn(move || drop(relay(tls, tcp, inner)))?;
    Ok(ours)
}

/// Maps WouldBlock and Interrupted to `None`.
fn nonblocking<T>(r: io::Result<T>) -> io::Result<Option<T>> {
    match r {
        Ok(v) => Ok(Some(v)),
        Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => Ok(None),
        Err(e) => Err(e),
    }
}

/// Copies bytes in both directions until either end closes.
fn relay(mut tls: ClientConnection, mut tcp: TcpStream, mut inner: UnixStream) -> io::Result<()> {
    let (mut up, mut down) = (vec![0; BUFFER], Vec::with_capacity(BUFFER));
    let mut ended = false;
    while !ended || !down.is_empty() {
        let mut moved = false;
        if !tls.wants_write() {
            match nonblocking(inner.read(&mut up))? {
                Some(0) => return Ok(()),
                Some(n) => tls.writer().write_all(&up[..n])?,
                None => {}
            }
        }
        if tls.wants_write() && !ended {
            match nonblocking(tls.write_tls(&mut tcp)) {
                Ok(n) => moved |= n.is_some(),
                Err(_) => ended = true, // replies may still be readable
            }
        }
        if down.is_empty() {
            let read = if tls.wants_read() { nonblocking(tls.read_tls(&mut tcp))? } else { None };
            moved |= read.is_some();
            ended |= read == Some(0);
            tls.process_new_packets().map_err(|e| other("TLS", e))?;
            down.resize(BUFFER, 0);
            let got = nonblocking(tls.reader().read(&mut down));
            ended |= matches!(got, Ok(Some(0)) | Err(_));
            down.truncate(got.ok().flatten().unwrap_or(0));
        }
        if !down.is_empty() {
            if let Some(n) = nonblocking(inner.write(&down))? {
                down.drain(..n);
                moved = true;
            }
        }
        if !moved {
            let read_if = |yes, no| if yes { PollFlags::IN } else { no };
            let outer = read_if(down.is_empty(), PollFlags::empty())
                | if tls.wants_write() { PollFlags::OUT } else { PollFlags::empty() };
            let client = read_if(!tls.wants_write(), PollFlags::empty())
                | if down.is_empty() { PollFlags::empty() } else { PollFlags::OUT };
            poll(&mut [PollFd::new(&tcp, outer), PollFd::new(&inner, client)], None)?;
        }
    }
    Ok(())
}
