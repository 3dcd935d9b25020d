//! Lines, times, and the answers that the documentation of InfluxDB lists.

use super::point::PointTemplate;
use super::*;
use crate::environment::Environment;
use crate::sinks::mock_server::{MockServer, params, record};

fn point(changes: Value) -> Result<PointTemplate, String> {
    let usual = json!({"measurement": "m", "fields": {"f": "1i"}, "timestamp": "0"});
    let resource = params(BACKEND_INFLUXDB_HTTP.fields, json!({"database": "d"}), changes.clone());
    PointTemplate::new(&params(DATA_TO_INFLUXDB.fields, usual, changes), &resource)
}

fn render(point: &PointTemplate, payload: &str) -> Result<String, String> {
    record(point, payload).map(|record| str::from_utf8(decode_line(&record.data).unwrap()).unwrap().to_owned())
}

#[test]
fn a_field_has_the_type_of_its_value_or_its_suffix() {
    for (template, x, expected) in [
        ("${payload.x}", "21", Some("21")),
        ("${payload.x}", "21.1", Some("21.1")),
        ("${payload.x}", "1e-30", Some("1e-30")),
        ("${payload.x}", "true", Some("true")),
        ("${payload.x}", r#""1i,g=2""#, Some(r#""1i,g=2""#)),
        ("${payload.x}", r#""\"\\""#, Some(r#""\"\\""#)),
        ("${payload.x}", "[65]", Some(r#""[65]""#)),
        ("${payload.x}", "null", None),
        ("${payload.x}f", "21", Some("21.0")),
        ("${payload.x}f", r#"" -2.5""#, Some("-2.5")),
        ("${payload.x}f", r#""n/a""#, None),
        ("${payload.x}f", r#""NaN""#, None),
        ("${payload.x}f", "true", None),
        ("${payload.x}i", r#""-3""#, Some("-3i")),
        ("${payload.x}i", "3.0", Some("3i")),
        ("${payload.x}i", "3.5", None),
        ("${payload.x}u", "18446744073709551615", Some("18446744073709551615u")),
        ("${payload.x}u", "-1", None),
        (r#""${payload.x}""#, "3", Some(r#""3""#)),
        ("${payload.x} psi", "3", Some(r#""3 psi""#)),
        ("7i", "0", Some("7i")),
        ("false", "0", Some("false")),
        ("inf", "0", Some(r#""inf""#)),
    ] {
        let point =
            point(json!({"fields": {"none": "${y}i", "f": template}, "tags": {"none": "${y}", "": ""}})).unwrap();
        let line = render(&point, &format!(r#"{{"x": {x}}}"#));
        assert_eq!(line.ok(), expected.map(|value| format!("m f={value} 0")), "{template} {x}");
    }
    let integers = point(json!({"fields": {"f": "${timestamp}"}, "int_suffix": "i"})).unwrap();
    assert_eq!(render(&integers, "").unwrap(), "m f=7i 0");
}

#[test]
fn a_name_or_tag_is_escaped_or_refused() {
    let x = "${payload}";
    let everywhere = point(json!({"measurement": x, "tags": {x: x}, "fields": {x: "1"}})).unwrap();
    assert_eq!(render(&everywhere, r"a\b ,=").unwrap(), r"a\b\ \,=,a\b\ \,\==a\b\ \,\= a\b\ \,\==1.0 0");
    for (place, texts) in [
        (json!({"measurement": x}), ["#comment", "", "\tm"]),
        (json!({"tags": {"t": x}}), ["a\nb", "a\\", "a\\ b"]),
        (json!({"fields": {"f": "1", x: "2"}}), ["f", "time", ""]),
    ] {
        let point = point(place).unwrap();
        texts.iter().for_each(|text| assert!(render(&point, text).is_err(), "{text}"));
    }
    for wrong in
        [json!({"fields": {}}), json!({"tags": {"time": "1"}}), json!({"measurement": ""}), json!({"timestamp": "now"})]
    {
        assert!(point(wrong.clone()).is_err(), "{wrong}");
    }
}

#[test]
fn only_the_time_of_a_device_can_be_that_of_two_points() {
    let times = |changes, payload| {
        let point = point(changes).unwrap();
        [(); 2].map(|()| render(&point, payload).unwrap().rsplit(' ').next().unwrap().parse::<i64>().unwrap())
    };
    for changes in [json!({"timestamp": "${timestamp}"}), json!({"timestamp": "${payload}", "equal_times": "keep_all"})]
    {
        let [a, b] = times(changes, "7");
        assert!(a != b && [a / 1_000_000, b / 1_000_000] == [7, 7]);
    }
    for template in ["", "${missing}"] {
        let [a, b] = times(json!({"timestamp": template}), "");
        assert_ne!(a, b);
    }
    assert_eq!(times(json!({"timestamp": "${timestamp}", "equal_times": "overwrite"}), ""), [7_000_000; 2]);
    let seconds = json!({"timestamp": "${payload.t}", "precision": "s"});
    assert_eq!(times(seconds.clone(), r#"{"t": 1.5}"#), [1_500_000_000; 2]);
    assert!(render(&point(seconds).unwrap(), r#"{"t": 1700000000000}"#).unwrap_err().contains("precision"));
}

#[test]
fn the_time_of_the_node_is_milliseconds_with_any_precision() {
    for precision in ["ns", "us", "ms", "s", "h"] {
        let line = |mode| {
            let point = point(json!({"timestamp": "${timestamp}", "precision": precision, "equal_times": mode}));
            render(&point.unwrap(), "").unwrap()
        };
        assert_eq!(line("overwrite"), "m f=1i 7000000", "{precision}");
        for mode in ["auto", "keep_all"] {
            let time: i64 = line(mode).rsplit(' ').next().unwrap().parse().unwrap();
            assert_eq!(time / 1_000_000, 7, "{precision} {mode}");
        }
    }
}

#[tokio::test]
async fn only_an_answer_that_blames_a_point_rejects_it() {
    let server = MockServer::start(204).await;
    let config = json!({"org": "a&b", "bucket": "iot", "token": "s3cret", "request_timeout": "60s"});
    let config = params(BACKEND_INFLUXDB_HTTP_V2.fields, config, json!({"port": server.port}));
    let sink = (BACKEND_INFLUXDB_HTTP_V2.open)(&config, &Environment::new("n", "unused".as_ref())).unwrap();
    let batch = [record(&point(json!({})).unwrap(), "").unwrap(), Record::default()];
    assert_eq!(sink.send(0, &batch).await, [Outcome::Delivered, Outcome::Rejected(FOREIGN.into())]);
    for part in [
        "POST /api/v2/write?org=a%26b&bucket=iot&precision=ns ",
        "authorization: Token s3cret\r\n",
        "\r\n\r\nm f=1i 0\n",
    ] {
        assert!(server.requests.lock()[0].contains(part), "{part}");
    }
    for (status, message, expected) in [
        (400, "unable to parse 'm f=': missing field value", "BatchRejected"),
        (422, "failure writing points to database: partial write: field type conflict", "BatchRejected"),
        (422, "failure writing points to database", "Blocked"),
        (422, "Adding a new database would exceed limit of 5 databases", "Retry"),
        (422, "Update to schema would exceed number of columns per table limit of 500 columns", "Blocked"),
        (400, "partial write: max-series-per-database limit exceeded: (1000)", "Blocked"),
        (413, "", "BatchRejected"),
        (400, "Client sent an HTTP request to an HTTPS server.", "Failed"),
        (200, "a login page", "Failed"),
        (401, "s3cret is unknown", "Retry"),
        (404, "bucket not found", "Retry"),
        (429, "", "Retry"),
        (500, "timeout", "Retry"),
        (500, "odd", "Failed"),
    ] {
        *server.answer.lock() = (status, json!({"message": message}).to_string());
        let outcome = format!("{:?}", sink.send(0, &batch).await[0]);
        assert!(outcome.starts_with(expected) && !outcome.contains("s3cret"), "{outcome}");
        assert!(sink.check().await.is_err());
    }
    *server.answer.lock() = (400, json!({"message": "writing requires points"}).to_string());
    assert_eq!(sink.check().await, Ok(()));
    assert!(sink.probe().await.is_err() && server.requests.lock().last().unwrap().ends_with("m f=1i 0"));
    *server.answer.lock() = (204, String::new());
    assert_eq!(sink.probe().await, Ok(crate::delivery::ProbeResult::Writes));
}
