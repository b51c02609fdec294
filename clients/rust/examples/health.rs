//! Sends a health check to the daemon at WEIR_SOCKET.

fn main() -> Result<(), weir::Error> {
    weir::Client::new(weir::default_path()).health()
}
