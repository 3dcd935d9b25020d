//! The client against a server on this host.

use std::time::Duration;

use config::ClientTls;
use hyper::Method;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{BODY_BYTES_MAX, Client, Request};

/// Starts a server, and returns its URL. `/STATUS?LOCATION` redirects; most other paths echo the request.
async fn server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        for number in 0..=u32::MAX {
            tokio::spawn(serve(BufReader::new(listener.accept().await.unwrap().0), number));
        }
    });
    url
}

async fn serve(mut stream: BufReader<TcpStream>, number: u32) -> Option<()> {
    let ok = |more: &str, body: &str| format!("200 OK\r\n{more}content-length: {}\r\n\r\n{body}", body.len());
    loop {
        let mut request = String::new();
        while !request.ends_with("\r\n\r\n") {
            stream.read_line(&mut request).await.ok().filter(|length| *length > 0)?;
        }
        let length = request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        (&mut stream).take(length.unwrap_or(0)).read_to_string(&mut request).await.ok()?;
        let path = &request.split(' ').nth(1)?[1..];
        let response = match (path, path.split_once('?')) {
            (_, Some((status, to))) => format!("{status} X\r\nlocation: {to}\r\ncontent-length: 0\r\n\r\n"),
            ("number", _) => ok("", &number.to_string()),
            ("close", _) => ok("connection: close\r\n", &number.to_string()),
            ("long", _) => ok("", &"x".repeat((1 << 20) + 1)),
            ("stall", _) => "200 OK\r\ncontent-length: 2\r\n\r\nx".into(),
            ("cut", _) if number == 0 => return None,
            ("hang", _) => continue,
            _ => ok("", &request),
        };
        stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.ok()?;
    }
}

async fn start() -> (Client, String) {
    let url = server().await;
    (Client::new(&url, &ClientTls::default()).unwrap(), url)
}

async fn text(request: Request<'_>) -> Result<String, String> {
    Ok(String::from_utf8(request.send().await?.require_success()?.body(BODY_BYTES_MAX).await?).unwrap())
}

#[tokio::test]
async fn a_url_gives_the_host_the_login_and_the_escaped_path() {
    let (client, url) = start().await;
    let host = url.trim_start_matches("http://");
    let expected =
        format!("GET /a@b%20c HTTP/1.1\r\nauthorization: Basic dTpwQA==\r\naccept: */*\r\nhost: {host}\r\n\r\n");
    assert_eq!(text(client.get(&format!("http://u:p%40@{host}/a@b c#d"))).await, Ok(expected));
    assert_eq!(text(client.get(&format!("ftp://{host}"))).await, Err("URL scheme is not allowed".into()));
    assert_eq!(text(client.get(&url).header("a", "\n")).await, Err("failed to parse header value".into()));
}

#[tokio::test]
async fn the_status_of_a_redirect_decides_about_method_and_body() {
    let (client, url) = start().await;
    for (method, status, expected) in [
        (Method::POST, 301, "GET"),
        (Method::POST, 302, "GET"),
        (Method::PUT, 302, "PUT"),
        (Method::PUT, 303, "GET"),
        (Method::POST, 307, "POST"),
        (Method::POST, 308, "POST"),
    ] {
        let request = client.request(method, &format!("{url}/{status}?echo"));
        let echo = text(request.header("content-type", "text/plain").body("data")).await.unwrap();
        assert!(echo.starts_with(&format!("{expected} /echo ")), "{echo}");
        assert_eq!([echo.ends_with("data"), echo.contains("content-type")], [expected != "GET"; 2], "{echo}");
    }
    assert!(text(client.get(&format!("{url}/302?/302?/302?/"))).await.is_ok());
    assert_eq!(text(client.get(&format!("{url}/302?/302?/302?/302?/"))).await, Err("too many redirects".into()));
}

#[tokio::test]
async fn credentials_stay_with_their_origin() {
    let ((client, url), other) = (start().await, server().await);
    let with_login = url.replace("//", "//u:secret@");
    for (target, is_sent) in [(url, true), (format!("{other}/307?/"), false), (other, false)] {
        let echo = text(client.get(&format!("{with_login}/307?{target}"))).await.unwrap();
        assert_eq!(echo.contains("authorization"), is_sent, "{echo}");
        assert!(!echo.contains("secret"), "{echo}");
    }
}

#[tokio::test]
async fn connections_are_reused_and_a_written_request_is_not_repeated() {
    let (client, url) = start().await;
    for (path, expected) in
        [("number", Some("0")), ("cut", None), ("number", Some("1")), ("close", Some("1")), ("number", Some("2"))]
    {
        assert_eq!(text(client.post(&format!("{url}/{path}"))).await.ok().as_deref(), expected, "{path}");
    }
}

#[tokio::test]
async fn the_limits_include_the_body() {
    let (client, url) = start().await;
    for path in ["hang", "stall"] {
        let request = client.get(&format!("{url}/{path}")).timeout(Duration::from_millis(100));
        assert_eq!(text(request).await, Err("no answer in time".into()), "{path}");
    }
    let long = client.get(&format!("{url}/long")).timeout(Duration::MAX).send().await.unwrap();
    assert_eq!(long.body(1 << 20).await, Err("the answer is longer than 1 MB".into()));
}

#[tokio::test]
async fn a_redirect_takes_no_header_or_query_to_another_origin() {
    let ((client, url), other) = (start().await, server().await);
    for (to, is_same) in [(&url, true), (&other, false)] {
        let echo = text(client.get(&format!("{url}/307?{to}/echo")).header("x-api-key", "secret")).await.unwrap();
        assert_eq!([echo.contains("secret"), echo.contains("/307?")], [is_same, false], "{echo}");
    }
}
