//! Pushes records of various sizes to the daemon at WEIR_SOCKET with a third-party client.

use std::env;
use std::fmt::Debug;
use std::io::{Read, Write};
use std::path::Path;

use weir_client::{ClientTlsConfig, WeirClient};
use weir_core::Durability;

fn talk<S: Read + Write>(client: &mut WeirClient<S>) {
    client.health_check().expect("health check");
    for tier in [Durability::Durable, Durability::Buffered] {
        for size in [1, 2, 4096, 65_536, 1 << 20, 16 << 20] {
            client.push(vec![b'x'; size], tier).unwrap_or_else(|e| panic!("{tier:?} push of {size} bytes: {e}"));
        }
    }
    refused(client.push([], Durability::Durable));
}

/// Checks that an empty record was refused.
fn refused<T: Debug, E: Debug>(result: Result<T, E>) {
    result.expect_err("an empty record was acked");
}

fn main() {
    let at = env::var("WEIR_SOCKET").expect("WEIR_SOCKET");
    let Some(address) = at.strip_prefix("weir+tls://") else {
        return talk(&mut WeirClient::connect(&at).expect("connect"));
    };
    let file = |name| env::var(name).expect(name);
    let (ca, cert, key) = (file("WEIR_TLS_CA"), file("WEIR_TLS_CERT"), file("WEIR_TLS_KEY"));
    let config = ClientTlsConfig {
        client_cert: Path::new(&cert),
        client_key: Path::new(&key),
        ca_cert: Path::new(&ca),
        server_name: "localhost",
        default_durability: None,
    };
    talk(&mut WeirClient::connect_tls(&address.replace("localhost", "127.0.0.1"), config).expect("connect"));
}
