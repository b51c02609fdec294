//! The checks, each against a server of either language.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use weida::*;

use crate::{payload, Digest, Outcome};

const MIB: usize = 1 << 20;
/// Exceeds every receiver's window.
const LARGE: usize = 8 * MIB;
const TIMEOUT: Duration = Duration::from_secs(30);

/// The server's addresses and the client's identity.
struct Rig {
    at: HashMap<String, String>,
}

macro_rules! ensure {
    ($what:expr, $got:expr, $want:expr) => {{
        let (got, want) = (&$got, &$want);
        if got != want {
            return Err(format!("{}: got {got:?}, want {want:?}", $what).into());
        }
    }};
}

impl Rig {
    fn runtime(&self, ordered: bool) -> Outcome<Runtime> {
        let mut config = RuntimeConfig { shutdown_timeout: Duration::from_millis(50), ..Default::default() };
        if ordered {
            config.guarantees.ordering = OrderingMode::PerProducerReassemble;
            config.guarantees.deduplication = Deduplication::Bounded;
            config.guarantees.dedup_window_ms = Some(60_000);
        }
        Ok(Runtime::new(config)?)
    }

    fn unix(&self) -> bool {
        self.at["base"].starts_with("weida+unix")
    }

    fn url(&self, path: &str) -> String {
        self.at["base"].clone() + path
    }

    fn ordered(&self, path: &str) -> String {
        self.at["ordered"].clone() + path
    }

    async fn requester(&self, rt: &Runtime, path: &str) -> Outcome<Requester> {
        let r = rt.requester(Trust::by_address());
        r.connect(&self.url(path)).await?;
        Ok(r)
    }

    async fn pusher(&self, rt: &Runtime, path: &str) -> Outcome<Pusher> {
        let p = rt.pusher(Trust::by_address());
        p.connect(&self.url(path)).await?;
        Ok(p)
    }
}

async fn ask(r: &Requester, body: &str) -> Outcome<String> {
    Ok(String::from_utf8(r.request(body.as_bytes()).await?.collect(MIB).await?)?)
}

/// The name of an error, for comparison.
fn name<T>(result: Result<T>) -> String {
    match result {
        Ok(_) => "no error".into(),
        Err(e) => format!("{e:?}"),
    }
}

async fn request(rig: &Rig, rt: &Runtime) -> Outcome {
    let r = rig.requester(rt, "/echo").await?;
    for len in [0, 1, 100, 100_000] {
        let meta = TransferMeta::default().with_content_type("text/x");
        let reply = r.request_with(meta, &payload(len)).await?;
        ensure!("content type", reply.meta().content_type.as_deref(), Some("text/x"));
        ensure!("reply", Digest::of(&reply.collect(MIB).await?), Digest::of(&payload(len)));
    }
    Ok(())
}

async fn many_requests(rig: &Rig, rt: &Runtime) -> Outcome {
    let r = Arc::new(rig.requester(rt, "/echo").await?);
    let mut tasks = Vec::new();
    for task in 0..20 {
        let r = r.clone();
        tasks.push(tokio::spawn(async move {
            for i in 0..50 {
                let body = format!("{task} {i}");
                ensure!("reply", ask(&r, &body).await?, body);
            }
            Outcome::Ok(())
        }));
    }
    for t in tasks {
        t.await??;
    }
    Ok(())
}

async fn stream_both_ways(rig: &Rig, rt: &Runtime) -> Outcome {
    let r = rig.requester(rt, "/stream").await?;
    let (mut out, reply) = r.open(TransferMeta::default()).await?;
    let writer = tokio::spawn(async move {
        for chunk in payload(LARGE).chunks(100_000) {
            out.write_all(chunk).await?;
        }
        out.finish()?;
        Outcome::Ok(())
    });
    let mut t = reply.recv().await?;
    let (mut sum, mut buf) = (Digest::new(), vec![0; 64 << 10]);
    loop {
        match t.read(&mut buf).await? {
            0 => break,
            n => sum.add(&buf[..n]),
        }
    }
    writer.await??;
    ensure!("echo", sum.text(), Digest::of(&payload(LARGE)));
    Ok(())
}

async fn late_reply(rig: &Rig, rt: &Runtime) -> Outcome {
    let r = rig.requester(rt, "/late").await?;
    let events = rig.requester(rt, "/events").await?;
    let release = rig.requester(rt, "/release").await?;
    let (mut out, reply) = r.open(TransferMeta::default()).await?;
    out.write_all(b"question").await?;
    out.finish()?;
    ensure!("event", ask(&events, "/late").await?, "asked");
    ask(&release, "").await?;
    ensure!("reply", reply.recv().await?.collect(MIB).await?, b"question");
    Ok(())
}

async fn refused_requests(rig: &Rig, rt: &Runtime) -> Outcome {
    for (path, want) in [("/refuse", "Rejected"), ("/silent", "NoReply"), ("/nowhere", "UnknownEndpoint")] {
        let r = rig.requester(rt, path).await?;
        ensure!(path, name(r.request(b"x").await), want);
    }
    if !rig.unix() {
        let r = rig.requester(rt, "/pull").await?;
        ensure!("/pull", name(r.request(b"x").await), "Unsupported");
    }
    Ok(())
}

async fn abandoned_reply(rig: &Rig, rt: &Runtime) -> Outcome {
    let r = rig.requester(rt, "/wait").await?;
    let events = rig.requester(rt, "/events").await?;
    let (mut out, reply) = r.open(TransferMeta::default()).await?;
    out.write_all(b"x").await?;
    out.finish()?;
    ensure!("event", ask(&events, "/wait").await?, "asked");
    drop(reply);
    ensure!("event", ask(&events, "/wait").await?, "canceled");
    Ok(())
}

async fn push(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rig.pusher(rt, "/pull").await?;
    let events = rig.requester(rt, "/events").await?;
    let mut want = Vec::new();
    for i in 0..200 {
        p.send(&payload(i)).await?;
        want.push(Digest::of(&payload(i)));
    }
    let mut got = Vec::new();
    for _ in 0..200 {
        got.push(ask(&events, "/pull").await?);
    }
    want.sort();
    got.sort();
    ensure!("pushed", got, want);
    Ok(())
}

async fn push_large(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rig.pusher(rt, "/pull").await?;
    let events = rig.requester(rt, "/events").await?;
    let mut t = p.open(TransferMeta::default()).await?;
    t.write_all(&payload(LARGE)).await?;
    t.finish()?.delivered().await?;
    ensure!("pushed", ask(&events, "/pull").await?, Digest::of(&payload(LARGE)));
    Ok(())
}

async fn canceled_push(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rig.pusher(rt, "/broken").await?;
    let events = rig.requester(rt, "/events").await?;
    let mut t = p.open(TransferMeta::default()).await?;
    t.write_all(&payload(100_000)).await?;
    ensure!("event", ask(&events, "/broken").await?, "begun");
    t.cancel();
    ensure!("event", ask(&events, "/broken").await?, "broken off");
    Ok(())
}

async fn refused_push(rig: &Rig, rt: &Runtime) -> Outcome {
    for (path, quic) in [("/refusing", "Rejected"), ("/nowhere", "UnknownEndpoint"), ("/echo", "Unsupported")] {
        if path == "/echo" && rig.unix() {
            continue; // sockets have no stream kinds
        }
        let p = rig.pusher(rt, path).await?;
        let mut t = p.open(TransferMeta::default()).await?;
        let want = if rig.unix() { "Canceled" } else { quic };
        ensure!(path, name(t.write_all(&payload(LARGE)).await), want);
    }
    Ok(())
}

async fn raw_streams(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rt.peer(Trust::by_address());
    p.connect(&rig.url("/raw")).await?;
    let (out, reply) = p.open_bi(TransferMeta::default()).await?;
    out.finish()?;
    ensure!("reply", reply.recv().await?.collect(MIB).await?, b"exchange");
    if !rig.unix() {
        let events = rig.requester(rt, "/events").await?;
        p.send(TransferMeta::default(), b"transfer").await?;
        ensure!("event", ask(&events, "/raw").await?, Digest::of(b"transfer"));
    }
    Ok(())
}

async fn published(s: &Subscriber, topic: &str, body: &[u8]) -> Outcome {
    let t = s.recv().await?;
    ensure!("topic", t.meta().topic.as_deref(), Some(topic));
    ensure!("body", Digest::of(&t.collect(2 * LARGE).await?), Digest::of(body));
    Ok(())
}

/// Publishes repeatedly until the SUBSCRIBE has reached the server.
async fn publish_until_subscribed(publish: &Requester, order: &str) -> Outcome {
    while ask(publish, order).await? == "0" {}
    Ok(())
}

async fn publish(rig: &Rig, rt: &Runtime) -> Outcome {
    let s = rt.subscriber(Trust::by_address());
    s.subscribe("px.*").await?;
    s.connect(&rig.url("/topics")).await?;
    let publish = rig.requester(rt, "/publish").await?;
    publish_until_subscribed(&publish, "px.eur 1 0").await?;
    published(&s, "px.eur", b"0 ").await?;
    for topic in ["px", "px.eur.spot", "pxx.eur"] {
        ensure!(topic, ask(&publish, &format!("{topic} 1 0")).await?, "0");
    }
    s.subscribe("all.#").await?;
    publish_until_subscribed(&publish, "all 1 0").await?;
    published(&s, "all", b"0 ").await?;
    ensure!("copies", ask(&publish, "all.of.it 5 100000").await?, "5");
    let mut want = BTreeSet::new();
    let mut got = BTreeSet::new();
    for i in 0..5 {
        let mut message = format!("{i} ").into_bytes();
        message.extend_from_slice(&payload(100_000));
        want.insert(Digest::of(&message));
        got.insert(Digest::of(&s.recv().await?.collect(MIB).await?));
    }
    ensure!("messages", got, want);
    ensure!("copies", ask(&publish, &format!("all stream {LARGE}")).await?, "1");
    published(&s, "all", &payload(LARGE)).await?;
    s.unsubscribe("all.#").await?;
    while ask(&publish, "all 1 0").await? != "0" {}
    Ok(())
}

async fn pair(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rt.pair(Trust::by_address());
    p.connect(&rig.url("/pair")).await?;
    for i in 0..5 {
        let body = format!("message {i}");
        p.send(body.as_bytes()).await?;
        ensure!("echo", String::from_utf8(p.recv().await?.collect(MIB).await?)?, body);
    }
    Ok(())
}

async fn survey(rig: &Rig, rt: &Runtime) -> Outcome {
    let s = rt.surveyor(Trust::by_address());
    s.connect(&rig.url("/survey/a")).await?;
    s.connect(&rig.url("/survey/b")).await?;
    let mut run = s.survey(b"who?", TIMEOUT / 2).await?;
    let mut got = BTreeSet::new();
    while let Some(answer) = run.next(MIB).await {
        got.insert(String::from_utf8(answer?)?);
    }
    ensure!("answers", got, BTreeSet::from(["/survey/a".to_owned(), "/survey/b".to_owned()]));
    Ok(())
}

async fn bus(rig: &Rig, rt: &Runtime) -> Outcome {
    let l = rt.listener();
    let member = l.bus("/bus", Trust::by_address())?;
    let (url, _quic, _unix);
    if rig.unix() {
        let socket = rig.at["socket"].clone();
        url = format!("weida+unix://{}/bus", socket.replace('/', "%2F"));
        _unix = l.bind_unix(&socket)?;
    } else {
        let identity = Identity::generate()?;
        let name = identity.fingerprint()?;
        _quic = l.bind_quic("127.0.0.1:0".parse()?, identity).await?;
        url = format!("weida://{name}@{}/bus", _quic.local_addr());
    }
    member.connect(&rig.url("/bus")).await?;
    ask(&rig.requester(rt, "/join").await?, &url).await?;
    ensure!("members", member.send(b"hello").await?, 1);
    ensure!("echo", member.recv().await?.collect(MIB).await?, b"hello");
    Ok(())
}

async fn reports(rig: &Rig, rt: &Runtime) -> Outcome {
    let p = rig.pusher(rt, "/report").await?;
    let processed = CursorLevel::Known(Acknowledgement::Processed);
    let half = CursorLevel::application(20).ok_or("level")?;
    for mode in [ReportMode::Progress, ReportMode::FinalOnly] {
        let meta = TransferMeta::default().with_report([processed, half]).with_report_mode(mode);
        let mut t = p.open(meta).await?;
        let mut cursors = t.cursors().ok_or("no cursors")?;
        t.write_all(&payload(3000)).await?;
        t.finish()?;
        while cursors.changed().await.is_some() {}
        ensure!("half", cursors.offset(half), Some(1000));
        ensure!("processed", cursors.offset(processed), Some(3000));
    }
    Ok(())
}

async fn identities(rig: &Rig, rt: &Runtime) -> Outcome {
    if rig.unix() {
        let r = rig.requester(rt, "/who").await?;
        ensure!("who", ask(&r, "").await?, rig.at["uid"]);
        return Ok(());
    }
    ensure!("anonymous", ask(&rig.requester(rt, "/who").await?, "").await?, "nobody");
    let identity = Identity::from_pem_file(&rig.at["identity"]);
    let name_of_mine = identity.fingerprint()?.to_string();
    let url = format!("{}/who", rig.at["trusted"]);
    let r = rt.requester(ClientTls::new(Trust::by_address()).with_identity(identity));
    r.connect(&url).await?;
    ensure!("who", ask(&r, "").await?, name_of_mine);

    let stranger = ClientTls::new(Trust::by_address()).with_identity(Identity::generate()?);
    let r = rt.requester(stranger);
    if let Ok(()) = r.connect(&url).await {
        if r.request(b"").await.is_ok() {
            return Err("a client whose key is not trusted was served".into());
        }
    }
    let other = Identity::generate()?.fingerprint()?;
    let r = rt.requester(Trust::pin(other));
    let bare = format!("weida://{}/who", rig.at["base"].split('@').nth(1).ok_or("address")?);
    let got = name(r.connect(&bare).await);
    ensure!("an unknown server", got.starts_with("Untrusted"), true);
    Ok(())
}

async fn order(rig: &Rig, _: &Runtime) -> Outcome {
    let rt = rig.runtime(true)?;
    let p = rt.pusher(Trust::by_address());
    p.connect(&rig.ordered("/ordered")).await?;
    for i in 0..200 {
        p.send(i.to_string().as_bytes()).await?;
    }
    let events = rt.requester(Trust::by_address());
    events.connect(&rig.ordered("/events")).await?;
    for i in 0..200 {
        ensure!("event", ask(&events, "/ordered").await?, format!("{i} missed 0"));
    }
    Ok(())
}

async fn published_order(rig: &Rig, _: &Runtime) -> Outcome {
    let rt = rig.runtime(true)?;
    let publish = rt.requester(Trust::by_address());
    publish.connect(&rig.ordered("/publish")).await?;
    // Start the topic before subscribing.
    ask(&publish, "late 10 0").await?;
    let s = rt.subscriber(Trust::by_address());
    s.subscribe("#").await?;
    s.connect(&rig.ordered("/topics")).await?;
    publish_until_subscribed(&publish, "late 1 0").await?;
    ensure!("first", s.recv().await?.collect(MIB).await?, b"0 ");
    let n = if rig.unix() { 5 } else { 200 }; // over a socket each needs a parked connection
    ensure!("copies", ask(&publish, &format!("late {n} 0")).await?, n.to_string());
    let (mut got, mut want) = (BTreeSet::new(), BTreeSet::new());
    for i in 0..n {
        // The crate does not hold published messages back until their predecessors arrive.
        got.insert(String::from_utf8(s.recv().await?.collect(MIB).await?)?);
        want.insert(format!("{i} "));
    }
    ensure!("messages", got, want);
    Ok(())
}

async fn queue(rig: &Rig, rt: &Runtime) -> Outcome {
    let producer = rig.requester(rt, "/jobs").await?;
    let processed = CursorLevel::Known(Acknowledgement::Processed);
    for body in ["one", "two"] {
        let meta = TransferMeta::default().with_topic("job");
        let confirm = producer.request_with(meta, body.as_bytes()).await?;
        ensure!("confirm", confirm.meta().achieved, Some(Acknowledgement::Accepted));
    }
    let s = rt.subscriber(Trust::by_address());
    s.subscribe("job").await?;
    s.connect(&rig.url("/jobs")).await?;
    s.grant("job", 1).await?;
    let mut t = s.recv().await?;
    let mut reporter = t.reporter().ok_or("no report ordered")?;
    ensure!("first", t.read_capped(MIB).await?, b"one");
    // A partial report does not settle the message, so it is redelivered.
    reporter.report(processed, 1).await?;
    reporter.finish().await?;
    s.grant("job", 3).await?;
    let mut rest = BTreeSet::new(); // the redelivery may arrive in any position
    for _ in 0..2 {
        rest.insert(settle(&s).await?);
    }
    ensure!("rest", rest, BTreeSet::from(["one".to_owned(), "two".to_owned()]));
    // Settled messages are not redelivered, so the next one is new.
    producer.request_with(TransferMeta::default().with_topic("job"), b"three").await?;
    s.grant("job", 100).await?;
    ensure!("last", settle(&s).await?, "three");
    Ok(())
}

/// Takes a message from a queue and reports all of it as processed.
async fn settle(s: &Subscriber) -> Outcome<String> {
    let mut t = s.recv().await?;
    let mut reporter = t.reporter().ok_or("no report ordered")?;
    let body = t.read_capped(MIB).await?;
    reporter.report(CursorLevel::Known(Acknowledgement::Processed), body.len() as u64).await?;
    reporter.finish().await?;
    Ok(String::from_utf8(body)?)
}

async fn pushed_queue(rig: &Rig, rt: &Runtime) -> Outcome {
    if rig.unix() {
        return Ok(()); // sockets have no stream kinds, and a queue accepts both
    }
    let p = rig.pusher(rt, "/more").await?;
    p.send_with(TransferMeta::default().with_topic("a"), &payload(100_000)).await?;
    let s = rt.subscriber(Trust::by_address());
    s.subscribe("a").await?;
    s.connect(&rig.url("/more")).await?;
    s.grant("a", 10).await?;
    published(&s, "a", &payload(100_000)).await
}

/// Runs the checks named in the arguments after the addresses.
pub async fn run(args: &[String]) -> Outcome {
    let mut at = HashMap::new();
    let mut names = Vec::new();
    for arg in args {
        match arg.split_once('=') {
            Some((k, v)) => _ = at.insert(k.to_owned(), v.to_owned()),
            None => names.push(arg.as_str()),
        }
    }
    let rig = Rig { at };
    macro_rules! checks {
        ($($check:ident)*) => {
            for name in names {
                let rt = rig.runtime(false)?;
                let result = match name {
                    $(stringify!($check) => tokio::time::timeout(TIMEOUT, $check(&rig, &rt)).await,)*
                    _ => Ok(Err("there is no such check".into())),
                };
                match result {
                    Ok(Ok(())) => println!("ok {name}"),
                    Ok(Err(e)) => println!("failed {name}: {e}"),
                    Err(_) => println!("failed {name}: still not done after {TIMEOUT:?}"),
                }
                rt.shutdown().await;
            }
        };
    }
    checks!(request many_requests stream_both_ways late_reply refused_requests abandoned_reply push push_large
        canceled_push refused_push raw_streams publish pair survey bus reports identities order published_order
        queue pushed_queue);
    Ok(())
}
