//! Commands about devices: `devices`, `request`, `cert revoke`.

use net::tls::identity::CertNameMapping;
use serde_json::{Value, json};

use super::call::CommandCall;
use super::command::{Command, command};
use super::failure::{Failure, Outcome};
use super::parameter::{flag, option};
use super::term::escape_control_characters;

pub(super) const COMMANDS: &[Command] = &[
    command("devices list", "List the devices, and when they were last seen")
        .options(&[
            flag("online", "only those that are connected"),
            option("offline", "AGE", "only those that have been away for this time, such as 1h").not_empty(),
            option("cert-ends", "AGE", "only those whose certificate ends within this time, such as 30d").not_empty(),
            flag("never", "the built-in users that have not been seen"),
        ])
        .list("devices")
        .columns("clientid online since reason username address node cert_ends_at tenant"),
    command("devices show <ClientId>", "Show when a device was last seen").get("devices/{ClientId}").columns("*"),
    command("request <Topic> <Payload>", "Publish a request, and print the answer of the device")
        .options(&[
            option("reply", "TOPIC", "the topic of the answer (TOPIC/reply)").field("reply_topic"),
            option("timeout", "TIME", "the time to wait, after which the request expires (10s)"),
            option("match", "FIELD", "a field of the JSON payload that the answer repeats, for MQTT 3.1.1"),
            option("qos", "N", "the QoS of the request (0)").number(),
        ])
        .post("mqtt/request")
        .lines(answer_text),
    command("cert revoke <File>", "Ban the key of a client's certificate. The session stays for its next certificate")
        .post("banned")
        .fields(r#"{"as":"certificate","until":null,"by":"emqx_ctl"}"#)
        .run(revoke),
];

fn answer_text(answer: &Value) -> String {
    let mark = if answer["encoding"] == "base64" { "base64: " } else { "" };
    let lines = answer["payload"].as_str().unwrap_or_default().lines().map(escape_control_characters);
    format!("{mark}{}\n", Vec::from_iter(lines).join("\n"))
}

fn revoke(call: &mut CommandCall<'_>) -> Outcome {
    let file = call.take("File").unwrap_or_default();
    let unusable =
        |why: String| Failure::new("bad_file", escape_control_characters(&format!("Nothing is revoked: {why}")));
    let chain = net::tls::pem::read_certificates(file.as_ref()).map_err(|why| unusable(why.into()))?;
    // The certificate of the client is the one that has issued no other.
    let mut own = chain.iter().filter(|it| chain.iter().all(|other| other == *it || it.issued(other).as_raw() != 0));
    let (Some(own), None) = (own.next(), own.next()) else {
        return Err(unusable(format!("{file} must have the certificate of one client")));
    };
    let names = CertNameMapping::default().names_from_certificate(&own.to_der().unwrap_or_default());
    let key = names
        .key_hash
        .as_deref()
        .map(str::to_owned)
        .ok_or_else(|| unusable(format!("the key in {file} cannot be read")))?;
    if net::tls::pem::is_authority(own) {
        let text = format!("{file} is of an authority. If a client shows it: flockmq banned add certificate {key}");
        return Err(unusable(text));
    }
    let (subject, (path, body)) = (names.subject.unwrap_or_default(), call.request()?);
    let mut body = body.unwrap_or_default();
    (body["who"], body["reason"]) = (key.as_str().into(), subject.as_str().into());
    call.api.send::<Value>(call.command.method.into(), &path, Some(body))?;
    let text = format!(
        "Revoked the key of {}. This undoes it: flockmq banned del certificate {key}\n",
        escape_control_characters(&subject)
    );
    call.print(&json!({ "as": "certificate", "who": key, "subject": subject }), text)
}
