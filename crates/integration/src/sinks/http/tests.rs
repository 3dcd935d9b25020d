//! The requests of the action, and the sink against small servers on this host.

use std::sync::Arc;

use mqtt::Epoch;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Barrier;

use super::*;
use crate::component::{Encoder, ResultOrigin};
use crate::delivery::{Delivery, QueueOptions};
use crate::form::Params;
use crate::sinks::mock_server::MockServer;

const LIMIT: Duration = Duration::from_secs(60);

fn sink(url: &str) -> Result<HttpSink, String> {
    HttpSink::new(&HttpOptions {
        url: url.into(),
        tls: BackEndTls::default(),
        pool_size: 4,
        connect_timeout: LIMIT,
        request_timeout: LIMIT,
        is_pipelining: true,
    })
}

/// The data of the record for a result whose `x` has this value.
fn encode(params: Value, x: &str) -> Result<Vec<u8>, String> {
    let params = serde_json::from_value::<Params>(params).unwrap().complete(DATA_TO_WEBSERVER.fields)?;
    let (encoder, mut data, mut request) = (action::compile_templates(&params)?, Vec::new(), Vec::new());
    encoder.encode(&rules::Value::object([("x", x.into())]), &ResultOrigin::default(), &mut data)?;
    encoder.constant.add_constant_headers(&data, &mut request);
    Ok(request)
}

#[test]
fn a_request_joins_the_url_and_the_templates() {
    for (url, params, expected) in [
        (
            "http://h",
            json!({}),
            r#"POST / HTTP/1.1|host: h|content-type: application/json|content-length: 11||{"x":"A/b"}"#,
        ),
        (
            "http://u:p%40@[::1]:81/in/?k=1",
            json!({"method": "GET", "body": "no"}),
            "GET /in/?k=1 HTTP/1.1|host: [::1]:81|authorization: Basic dTpwQA==||",
        ),
        (
            "http://h/in/?k=1",
            json!({"method": "DELETE", "path": "/d//${x}?to=a//b"}),
            "DELETE /in/d/A%2Fb?to=a//b&k=1 HTTP/1.1|host: h||",
        ),
        (
            "http://h",
            json!({"method": "GET", "delivery": "at_least_once"}),
            "GET / HTTP/1.1|host: h|idempotency-key: 000000000000000000000000||",
        ),
        (
            "http://h",
            json!({"method": "GET", "delivery": "at_least_once", "headers": {"Idempotency-Key": "${x}"}}),
            "GET / HTTP/1.1|host: h|idempotency-key: A/b||",
        ),
        (
            "http://u:p@h/in",
            json!({"method": "PUT", "path": "d/", "body": "${x}", "headers": {"Host": "v", "X_A_B": "1", "Connection": "close", "Authorization": "T ${x}"}}),
            "PUT /in/d HTTP/1.1|host: v|x-a_b: 1|authorization: T A/b|content-length: 3||A/b",
        ),
    ] {
        let bytes = sink(url).unwrap().base.encode(&[Request::parse(&encode(params, "A/b").unwrap()).unwrap()]);
        assert_eq!(String::from_utf8(bytes).unwrap().replace("\r\n", "|"), expected);
    }
}

#[test]
fn a_value_cannot_add_or_replace_a_header() {
    let named = json!({"headers": {"${x}": "1", "x-key": "k"}});
    assert!(encode(named.clone(), "Fine").is_ok());
    for name in ["Host", "content_length", "X_Key", "authorization", "a: b", ""] {
        assert!(encode(named.clone(), name).is_err(), "{name}");
    }
    assert!(encode(json!({"headers": {"a": "${x}"}}), "1\r\nb: 2").is_err());
    assert!(encode(json!({"headers": {"host": "${x}"}}), "h").is_err());
    assert!(RequestHead::new("POST", [("a", "1\n")]).is_err() && RequestHead::new("POST", [("a b", "1")]).is_err());
}

#[test]
fn errors_and_dead_letters_show_no_secret() {
    for url in ["u:secret@h", "ftp://u:secret@h", "http://u:secret@", "http://u:secret@h:99999", ""] {
        assert!(!sink(url).err().unwrap().contains("secret"));
    }
    let data = encode(json!({"path": "d?key=secret", "headers": {"key": "secret"}, "body": "${x}"}), "1").unwrap();
    assert_eq!(
        sink("http://u:secret@h/in?secret").unwrap().describe(&data),
        json!({"target": "POST /in/d", "payload": "1"})
    );
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Habit {
    Pipelines,
    /// After so many answers, with and without a header that says so.
    Closes(usize),
    ClosesSilently(usize),
    /// It takes the bytes behind a request for a part of it.
    RejectsPipelining,
    /// It discards these bytes.
    IgnoresPipelining,
    FailsEvery(usize),
    /// It answers only when all connections have a request.
    WaitsForAll,
}

struct Server {
    habit: Habit,
    requests: AtomicUsize,
    accepted: Mutex<Vec<u64>>,
    barrier: Barrier,
}

impl Server {
    async fn start(habit: Habit) -> (Arc<Server>, HttpSink) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let sink = sink(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
        let server = Arc::new(Server {
            habit,
            requests: AtomicUsize::new(1),
            accepted: Mutex::default(),
            barrier: Barrier::new(4),
        });
        let serving = server.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serving.clone().serve(BufReader::new(stream)));
            }
        });
        (server, sink)
    }

    async fn serve(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> Option<()> {
        for answers in 1.. {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                stream.read_line(&mut head).await.ok().filter(|length| *length > 0)?;
            }
            let (number, mut status) = (stream.read_u64().await.ok()?, 200);
            match self.habit {
                Habit::RejectsPipelining if !stream.buffer().is_empty() => status = 400,
                Habit::IgnoresPipelining => stream.consume(stream.buffer().len()),
                Habit::FailsEvery(nth) if self.requests.fetch_add(1, Ordering::Relaxed).is_multiple_of(nth) => {
                    status = 500
                }
                Habit::WaitsForAll => _ = self.barrier.wait().await,
                _ => {}
            }
            self.accepted.lock().extend((status == 200).then_some(number));
            let connection = if status == 400 || self.habit == Habit::Closes(answers) { "close" } else { "keep-alive" };
            let answer = format!("HTTP/1.1 {status} X\r\nconnection: {connection}\r\ncontent-length: 2\r\n\r\nok");
            stream.write_all(answer.as_bytes()).await.ok()?;
            if connection == "close" || self.habit == Habit::ClosesSilently(answers) {
                break;
            }
        }
        // A close with unread requests would be a reset, which may destroy answers.
        stream.shutdown().await.ok()?;
        stream.read_to_end(&mut Vec::new()).await.ok().map(drop)
    }
}

fn record(key: u64, number: u64) -> Record {
    let mut data = Vec::new();
    RequestHead::new("POST", []).unwrap().encode(&number.to_be_bytes(), &mut data);
    Record::new(key, Epoch(0), &data)
}

#[tokio::test]
async fn each_kind_of_server_gets_each_record_once_and_in_the_order_of_its_key() {
    use Habit::*;
    let delivery = Delivery::without_node("unused".into(), Arc::new(|_, _| ()));
    for habit in [
        Pipelines,
        Closes(1),
        Closes(13),
        ClosesSilently(1),
        ClosesSilently(13),
        RejectsPipelining,
        FailsEvery(37),
        WaitsForAll,
    ] {
        let (server, sink) = Server::start(habit).await;
        let (count, per_key) = if habit == WaitsForAll { (4, 1) } else { (200, 5) };
        let queue = delivery.open(&format!("{habit:?}"), QueueOptions::default(), Arc::new(sink)).unwrap();
        queue.push_all(&mut (0..count).map(|number| record(number / per_key, number)).collect());
        let began = Instant::now();
        while queue.metrics().queued > 0 {
            assert!(began.elapsed() < LIMIT, "{habit:?}: {:?}", queue.metrics());
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        let mut accepted = server.accepted.lock().clone();
        accepted.sort_by_key(|number| number / per_key);
        assert_eq!(accepted, Vec::from_iter(0..count), "{habit:?}");
    }
}

#[tokio::test]
async fn pipelining_ends_if_the_server_does_not_answer_all_requests() {
    for (habit, limit) in [(Habit::Pipelines, LIMIT), (Habit::IgnoresPipelining, Duration::from_millis(50))] {
        let (_server, mut sink) = Server::start(habit).await;
        assert_eq!(sink.send(0, &[record(0, 0), record(1, 1)]).await, [Outcome::Delivered, Outcome::Skipped]);
        (sink.depth.get_mut().requests, sink.options.request_timeout) = (2, limit);
        let outcomes = sink.send(0, &[record(1, 1), record(2, 2)]).await;
        if habit == Habit::Pipelines {
            assert_eq!(outcomes, [Outcome::Delivered, Outcome::Delivered]);
        } else {
            assert!(outcomes.iter().any(|outcome| matches!(outcome, Outcome::Retry(_))));
            sink.options.request_timeout = LIMIT;
            assert_eq!((sink.send(0, &[record(2, 2)]).await, sink.limits().batch_max), (vec![Outcome::Delivered], 1));
        }
    }
}

#[test]
fn only_a_status_that_blames_the_request_rejects_it() {
    for (statuses, expected) in [
        (&[200, 204][..], "Delivered"),
        (&[400, 413, 422], "Rejected"),
        (&[402, 409, 425, 429, 502, 503, 504, 507, 509, 522], "Retry"),
        (&[301, 401, 403, 404, 405, 410, 423], "Blocked"),
        (&[408, 500], "Failed"),
    ] {
        assert!(
            statuses.iter().all(|status| format!("{:?}", classify_status(*status)).starts_with(expected)),
            "{expected}"
        );
    }
}

#[tokio::test]
async fn a_server_that_was_silent_has_to_answer_a_probe() {
    let server = MockServer::start(503).await;
    let sink = sink(&format!("http://127.0.0.1:{}/in", server.port)).unwrap();
    assert!(sink.probe().await.is_ok() && server.requests.lock().is_empty());
    sink.was_silent.store(true, Ordering::Relaxed);
    assert!(sink.probe().await.is_err());
    server.answer.lock().0 = 501;
    assert_eq!(sink.probe().await, Ok(crate::delivery::ProbeResult::Answers));
    assert!(server.requests.lock()[1].starts_with("OPTIONS /in HTTP/1.1"));
}
