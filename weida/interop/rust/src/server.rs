//! The endpoints that the checks use.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};

use tokio::io::AsyncReadExt;
use tokio::sync::mpsc::{unbounded_channel, UnboundedReceiver, UnboundedSender};
use tokio::sync::Notify;
use weida::*;
use weida_broker::{Broker, BrokerConfig};

use crate::{payload, Digest, Outcome};

const MIB: usize = 1 << 20;

/// The server's observations by path. Clients fetch them from /events.
#[derive(Clone, Default)]
struct Events(Arc<Mutex<HashMap<String, Queue>>>);

type Queue = (UnboundedSender<String>, Arc<tokio::sync::Mutex<UnboundedReceiver<String>>>);

impl Events {
    fn queue(&self, path: &str) -> Queue {
        let mut all = self.0.lock().unwrap();
        let make = || {
            let (tx, rx) = unbounded_channel();
            (tx, Arc::new(tokio::sync::Mutex::new(rx)))
        };
        all.entry(path.to_owned()).or_insert_with(make).clone()
    }

    fn add(&self, path: &str, what: String) {
        let _ = self.queue(path).0.send(what);
    }

    async fn next(&self, path: &str) -> String {
        let queue = self.queue(path).1;
        let mut queue = queue.lock().await;
        queue.recv().await.unwrap_or_default()
    }
}

/// Runs a task whose failure ends the program: the checks then fail instead of waiting.
fn spawn(task: impl Future<Output = Outcome> + Send + 'static) {
    tokio::spawn(async move {
        if let Err(e) = task.await {
            eprintln!("interop: {e}");
            std::process::exit(1);
        }
    });
}

/// Handles each request to a path in a new task. Errors are ignored, since peers may abort.
fn answer<F>(l: &Listener, path: &str, handler: impl Fn(IncomingRequest) -> F + Send + 'static) -> Outcome
where
    F: Future<Output = Outcome> + Send + 'static,
{
    let replier = l.replier(path)?;
    spawn(async move {
        loop {
            let request = replier.accept().await?;
            tokio::spawn(handler(request));
        }
    });
    Ok(())
}

async fn respond(request: IncomingRequest, meta: TransferMeta, body: &[u8]) -> Outcome {
    let mut reply = request.reply(meta).await?;
    reply.write_all(body).await?;
    reply.finish()?;
    Ok(())
}

/// Returns a transfer's length and hash, or "broken off" if reading fails.
async fn digest(t: &mut IncomingTransfer) -> String {
    let mut sum = Digest::new();
    let mut buf = vec![0; 64 << 10];
    loop {
        match t.read(&mut buf).await {
            Ok(0) => return sum.text(),
            Ok(n) => sum.add(&buf[..n]),
            Err(_) => return "broken off".into(),
        }
    }
}

fn requests(l: &Listener, events: &Events) -> Outcome {
    answer(l, "/echo", |mut r| async move {
        let mut meta = TransferMeta::default();
        meta.content_type = r.meta().content_type.clone();
        let body = r.body().read_capped(MIB).await?;
        respond(r, meta, &body).await
    })?;
    answer(l, "/stream", |mut r| async move {
        let mut body = r.take_body();
        let mut reply = r.reply(TransferMeta::default()).await?;
        let mut buf = vec![0; 64 << 10];
        loop {
            match body.read(&mut buf).await? {
                0 => break,
                n => reply.write_all(&buf[..n]).await?,
            }
        }
        reply.finish()?;
        Ok(())
    })?;
    answer(l, "/refuse", |r| async move {
        r.refuse(ErrorCode::Rejected).await;
        Ok(())
    })?;
    answer(l, "/silent", |mut r| async move {
        r.body().read_capped(MIB).await?;
        Ok(())
    })?;
    let seen = events.clone();
    answer(l, "/wait", move |mut r| {
        let seen = seen.clone();
        async move {
            r.body().read_capped(MIB).await?;
            seen.add("/wait", "asked".into());
            r.canceled().await;
            seen.add("/wait", "canceled".into());
            Ok(())
        }
    })?;
    let release = Arc::new(Notify::new());
    let released = release.clone();
    let seen = events.clone();
    answer(l, "/late", move |mut r| {
        let (seen, released) = (seen.clone(), released.clone());
        async move {
            let body = r.body().read_capped(MIB).await?;
            seen.add("/late", "asked".into());
            released.notified().await;
            respond(r, TransferMeta::default(), &body).await
        }
    })?;
    answer(l, "/release", move |r| {
        release.notify_one();
        respond(r, TransferMeta::default(), b"")
    })?;
    answer(l, "/who", |r| async move {
        let who = match r.meta().peer.clone() {
            Some(PeerIdentity::Key(key)) => key.to_string(),
            Some(PeerIdentity::Local(p)) => format!("uid {}", p.uid),
            _ => "nobody".into(),
        };
        respond(r, TransferMeta::default(), who.as_bytes()).await
    })?;
    let seen = events.clone();
    answer(l, "/events", move |mut r| {
        let seen = seen.clone();
        async move {
            let path = String::from_utf8(r.body().read_capped(MIB).await?)?;
            respond(r, TransferMeta::default(), seen.next(&path).await.as_bytes()).await
        }
    })
}

/// Reports the first 1000 bytes at an application level, and the whole transfer as processed.
async fn report(mut t: IncomingTransfer) -> Outcome {
    let mut reporter = t.reporter().ok_or("no report ordered")?;
    let mut body = vec![0; 1000];
    t.read_exact(&mut body).await?;
    reporter.report(CursorLevel::application(20).ok_or("level")?, 1000).await?;
    let rest = t.collect(MIB).await?.len() as u64;
    reporter.report(CursorLevel::Known(Acknowledgement::Processed), 1000 + rest).await?;
    reporter.finish().await?;
    Ok(())
}

fn transfers(l: &Listener, events: &Events) -> Outcome {
    let (puller, seen) = (l.puller("/pull")?, events.clone());
    spawn(async move {
        loop {
            let mut t = puller.recv().await?;
            let seen = seen.clone();
            // Use a new task so that a stalled transfer does not block others.
            tokio::spawn(async move { seen.add("/pull", digest(&mut t).await) });
        }
    });
    let (broken, seen) = (l.puller("/broken")?, events.clone());
    spawn(async move {
        loop {
            let mut t = broken.recv().await?;
            seen.add("/broken", "begun".into());
            seen.add("/broken", digest(&mut t).await);
        }
    });
    let refusing = l.puller("/refusing")?;
    spawn(async move {
        loop {
            drop(refusing.recv().await?);
        }
    });
    // Record transfers in arrival order, each with the preceding gap.
    let (ordered, seen) = (l.puller("/ordered")?, events.clone());
    spawn(async move {
        loop {
            let t = ordered.recv().await?;
            let missed = t.meta().gap.as_ref().map_or(0, Gap::missed);
            let body = t.collect(MIB).await.unwrap_or_default();
            seen.add("/ordered", format!("{} missed {missed}", String::from_utf8(body)?));
        }
    });
    let reported = l.puller("/report")?;
    spawn(async move {
        loop {
            tokio::spawn(report(reported.recv().await?));
        }
    });
    let raw = l.acceptor("/raw")?;
    let seen = events.clone();
    spawn(async move {
        loop {
            match raw.accept().await? {
                Incoming::Stream(mut t) => seen.add("/raw", digest(&mut t).await),
                Incoming::Exchange(r) => respond(r, TransferMeta::default(), b"exchange").await?,
                _ => {}
            }
        }
    });
    Ok(())
}

fn patterns(rt: &Runtime, l: &Listener, events: &Events) -> Outcome {
    // "TOPIC COUNT LENGTH" publishes COUNT messages; "TOPIC stream LENGTH" streams one.
    // The reply is the number of copies queued.
    let publisher = Arc::new(l.publisher("/topics")?);
    answer(l, "/publish", move |mut r| {
        let publisher = publisher.clone();
        async move {
            let order = String::from_utf8(r.body().read_capped(MIB).await?)?;
            let words: Vec<&str> = order.split(' ').collect();
            let body = payload(words[2].parse()?);
            let mut copies = 0;
            if words[1] == "stream" {
                let mut out = publisher.open(words[0]);
                for chunk in body.chunks(64 << 10) {
                    out.write_within(chunk.to_vec(), std::time::Duration::from_secs(10)).await?;
                }
                copies = out.finish();
            } else {
                for i in 0..words[1].parse::<usize>()? {
                    let mut message = format!("{i} ").into_bytes();
                    message.extend_from_slice(&body);
                    copies += publisher.publish(words[0], message)?;
                }
            }
            respond(r, TransferMeta::default(), copies.to_string().as_bytes()).await
        }
    })?;
    let pair = l.pair("/pair")?;
    spawn(async move {
        loop {
            if let Ok(body) = pair.recv().await?.collect(MIB).await {
                pair.send(&body).await?;
            }
        }
    });
    for path in ["/survey/a", "/survey/b"] {
        let respondent = l.respondent(path)?;
        spawn(async move {
            loop {
                let mut question = respondent.accept().await?;
                question.body().read_capped(MIB).await?;
                respond(question, TransferMeta::default(), path.as_bytes()).await?;
            }
        });
    }
    // The bus echoes every message to all members.
    let bus = Arc::new(l.bus("/bus", Trust::by_address())?);
    let joining = bus.clone();
    answer(l, "/join", move |mut r| {
        let joining = joining.clone();
        async move {
            let url = String::from_utf8(r.body().read_capped(MIB).await?)?;
            joining.connect(&url).await?;
            respond(r, TransferMeta::default(), b"").await
        }
    })?;
    spawn(async move {
        loop {
            if let Ok(body) = bus.recv().await?.collect(MIB).await {
                bus.send(&body).await?;
            }
        }
    });
    let _ = (rt, events);
    Ok(())
}

/// Serves on all carriers until standard input ends.
pub async fn serve(dir: &str, client: &str) -> Outcome {
    let identity = Identity::generate()?;
    let name = identity.fingerprint()?;
    let mut held: Vec<Box<dyn std::any::Any>> = Vec::new();
    for ordered in [false, true] {
        let mut config = RuntimeConfig::default();
        if ordered {
            config.guarantees.ordering = OrderingMode::PerProducerReassemble;
            config.guarantees.deduplication = Deduplication::Bounded;
            config.guarantees.dedup_window_ms = Some(60_000);
        }
        let rt = Runtime::new(config)?;
        let l = rt.listener();
        let events = Events::default();
        requests(&l, &events)?;
        transfers(&l, &events)?;
        patterns(&rt, &l, &events)?;
        let broker = Broker::new(&l, BrokerConfig::with_queues(["/jobs", "/more"]))?;
        tokio::spawn(async move { broker.serve().await });

        let prefix = if ordered { "ordered-" } else { "" };
        let quic = l.bind_quic("127.0.0.1:0".parse()?, identity.clone()).await?;
        println!("{prefix}quic=weida://{name}@{}", quic.local_addr());
        let trusted = ServerTls::new(identity.clone()).require_client(Trust::pin(client.parse()?));
        let trusted = l.bind_quic("127.0.0.1:0".parse()?, trusted).await?;
        println!("{prefix}trusted=weida://{name}@{}", trusted.local_addr());
        let socket = format!("{dir}/{prefix}rust.sock");
        let unix = l.bind_unix(&socket)?;
        println!("{prefix}unix=weida+unix://{}", socket.replace('/', "%2F"));
        held.push(Box::new((rt, l, quic, trusted, unix)));
    }
    println!("ready");
    tokio::io::stdin().read_to_end(&mut Vec::new()).await?;
    // A return would close the endpoints under their tasks, which take that for a failure.
    std::process::exit(0)
}
