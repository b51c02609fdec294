//! Sends the bursts of clients/speed.py. It uses only what every release has.

use std::error::Error;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use weir::{Client, Durability, Outcome, Producer, ProducerOptions};

static ACKED: AtomicUsize = AtomicUsize::new(0);

fn main() -> Result<(), Box<dyn Error>> {
    let socket = std::env::args().nth(1).ok_or("usage: speed SOCKET")?;
    let record = [0; 256];
    let batch = vec![&record[..]; 1000];
    let mut client = Client::new(&socket);
    let mut producer = Producer::new(ProducerOptions::new(&socket), |o: Outcome<()>| {
        ACKED.fetch_add(o.result.is_ok().into(), Relaxed);
    });
    for name in std::io::stdin().lines() {
        match name?.as_str() {
            "single" => {
                for _ in 0..100 {
                    client.push(Durability::Durable, &record)?;
                    ACKED.fetch_add(1, Relaxed);
                }
            }
            "producer" => {
                for _ in 0..10_000 {
                    producer.send(&record, ())?;
                }
                producer.flush().unwrap();
            }
            _ => {
                for _ in 0..20 {
                    let acked = client.push_batch(Durability::Durable, &batch)?;
                    ACKED.fetch_add(acked.iter().filter(|ok| **ok).count(), Relaxed);
                }
            }
        }
        println!("{}", ACKED.swap(0, Relaxed));
    }
    Ok(())
}
