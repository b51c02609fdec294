//! `tail_file FILE [SOCKET]` follows a file and pushes each new line. Unacked lines are resent, so
//! no line is lost while the program runs, but a line may be delivered twice.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use weir::{default_path, Client, Durability};

fn main() -> io::Result<()> {
    let mut args = std::env::args_os().skip(1);
    let Some(file) = args.next() else {
        eprintln!("usage: tail_file FILE [SOCKET]");
        std::process::exit(2);
    };
    let mut client = Client::new(args.next().map_or_else(default_path, PathBuf::from));
    let mut input = BufReader::new(File::open(file)?);
    let mut line = Vec::new();
    loop {
        if input.read_until(b'\n', &mut line)? == 0 || line.last() != Some(&b'\n') {
            sleep(Duration::from_millis(200)); // the line is incomplete
            continue;
        }
        line.pop();
        while !line.is_empty() {
            match client.push(Durability::Durable, &line) {
                Ok(()) => break,
                Err(e) if e.may_retry() => {
                    eprintln!("{e}; retrying in a second");
                    sleep(Duration::from_secs(1));
                }
                Err(e) => {
                    eprintln!("skipping refused line: {e}");
                    break;
                }
            }
        }
        line.clear();
    }
}
