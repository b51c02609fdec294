//! One side of weida's interoperation tests, built on the public API of the crates `weida` and
//! `weida-broker`. ../server_test.go has the server's endpoints.
//!
//!     interop serve DIR CLIENT_FINGERPRINT    runs until EOF on stdin; prints NAME=ADDRESS, then "ready"
//!     interop check NAME=ADDRESS... CHECK...  prints "ok CHECK" or "failed CHECK: why"

mod checks;
mod server;

use std::error::Error;

pub type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

#[tokio::main]
async fn main() -> Outcome {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.first().map(String::as_str) {
        Some("serve") if args.len() == 3 => server::serve(&args[1], &args[2]).await,
        Some("check") => checks::run(&args[1..]).await,
        _ => Err("usage: interop serve DIR FINGERPRINT | interop check NAME=ADDRESS... CHECK...".into()),
    }
}

/// Returns `len` bytes of a pattern that both sides can generate.
pub fn payload(len: usize) -> Vec<u8> {
    (0..len).map(|i| (i ^ (i >> 8) ^ (i >> 16)) as u8).collect()
}

/// 64-bit FNV-1a. A server uses it to report the data it has read.
#[derive(Clone, Copy)]
pub struct Digest(u64, usize);

impl Digest {
    pub fn new() -> Self {
        Digest(0xcbf2_9ce4_8422_2325, 0)
    }

    pub fn add(&mut self, bytes: &[u8]) {
        for b in bytes {
            self.0 = (self.0 ^ u64::from(*b)).wrapping_mul(0x100_0000_01b3);
        }
        self.1 += bytes.len();
    }

    pub fn text(self) -> String {
        format!("{} {:016x}", self.1, self.0)
    }

    pub fn of(bytes: &[u8]) -> String {
        let mut d = Digest::new();
        d.add(bytes);
        d.text()
    }
}
