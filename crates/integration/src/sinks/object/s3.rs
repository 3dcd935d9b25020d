//! The resource `backend_s3`. It signs only with its configured keys, and uses no environment variables or metadata service.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use connectors::http::{ApiClient, Reply, is_timeout};
use md5::{Digest, Md5};
use platform::task::spawn_blocking;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use url::{Position, Url};

use super::{Object, ObjectSink, ObjectStore};
use crate::component::ResourceType;
use crate::delivery::{Outcome, Sink};
use crate::environment::{CACERTFILE, CERTFILE, Environment, KEYFILE, SERVER_NAME, VERIFY};
use crate::form::{Field, FieldKind, Params};

/// The validity of a request signature. It tolerates a node clock that is behind by almost this time.
const SIGNATURE_LIFETIME: Duration = Duration::from_secs(15 * 60);
/// The objects of a backup are larger than those of a sink. They are read in ranges, as the length of an answer has a limit.
const BACKUP_REQUEST_LIMIT: Duration = Duration::from_secs(60);
const RANGE_BYTES: u64 = 8 << 20;

#[rustfmt::skip]
pub const BACKEND_S3: ResourceType = ResourceType {
    name: "backend_s3",
    provider: "emqx_rule_engine",
    title: ["S3", "S3"],
    description: ["A bucket of Amazon S3 or of a compatible object store.", "Amazon S3 或兼容对象存储的存储桶。"],
    fields: &[
        Field::new("url", FieldKind::Text, ["URL", "URL"],
            ["The endpoint without the bucket, such as `https://s3.eu-west-1.amazonaws.com`.", "不含存储桶的端点，例如 `https://s3.eu-west-1.amazonaws.com`。"]).required(),
        Field::new("region", FieldKind::Text, ["Region", "区域"], ["The region of the bucket.", "存储桶所在的区域。"]).default("us-east-1"),
        Field::new("bucket", FieldKind::Text, ["Bucket", "存储桶"], ["It must exist.", "必须已存在。"]).required(),
        Field::new("url_style", FieldKind::Choice(&["path", "virtual_host"]), ["URL style", "URL 风格"],
            ["The bucket is the first part of the path, or of the host name.", "存储桶位于路径开头，或位于主机名开头。"]).default("path"),
        Field::new("access_key_id", FieldKind::Text, ["Access key ID", "访问密钥 ID"],
            ["It needs the permission `s3:PutObject`.", "需要 `s3:PutObject` 权限。"]).required(),
        Field::new("secret_access_key", FieldKind::Password, ["Secret access key", "私有访问密钥"], ["It signs the requests.", "用于对请求签名。"]).required(),
        Field::new("session_token", FieldKind::Password, ["Session token", "会话令牌"],
            ["For temporary keys. The node does not renew it.", "用于临时密钥。节点不会自动续期。"]),
        Field::new("pool_size", FieldKind::Number(1, 256), ["Connections", "连接数"], ["The most connections of each node.", "每个节点的最大连接数。"]).default("8"),
        Field::new("request_timeout", FieldKind::Duration, ["Request timeout", "请求超时"],
            ["The time for an upload of up to 1 MB. A slow link needs more.", "上传最多 1 MB 的时限。链路较慢时应调大。"]).default("5s"),
        CACERTFILE, KEYFILE, CERTFILE, VERIFY, SERVER_NAME,
    ],
    open,
};

fn open(config: &Params, environment: &Environment) -> Result<Arc<dyn Sink>, String> {
    let store = connect(config, environment, config.duration("request_timeout"))?;
    Ok(Arc::new(ObjectSink { store, pool_size: config.number("pool_size") as usize }))
}

fn connect(config: &Params, environment: &Environment, limit: Duration) -> Result<S3, String> {
    let text = |name| config.text(name).trim();
    if let Some(name) = ["region", "access_key_id", "secret_access_key"].into_iter().find(|name| text(name).is_empty())
    {
        return Err(format!("{name} is missing"));
    }
    let (bucket, pool_size, token) = (bucket(config)?, config.number("pool_size") as usize, text("session_token"));
    let origin = &bucket.base_url()[..Position::AfterPort];
    let api = ApiClient::new(origin, &environment.tls(config)?, pool_size, limit)?.with_masked_secret(token);
    // The library leaves out an empty token.
    let credentials = Credentials::new_with_token(text("access_key_id"), text("secret_access_key"), token);
    Ok(S3 { api, bucket, credentials })
}

pub(super) fn bucket(config: &Params) -> Result<Bucket, String> {
    let url = Url::parse(config.text("url")).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
    let url = url.ok_or("url must be a URL that begins with http:// or https://")?;
    let name = config.text("bucket").trim();
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-._:".contains(it);
    if !name.starts_with(char::is_alphanumeric) || !name.chars().all(is_allowed) {
        return Err("bucket must be the name of a bucket, without a folder".into());
    }
    let style = if config.text("url_style") == "path" { UrlStyle::Path } else { UrlStyle::VirtualHost };
    Bucket::new(url, style, name.to_owned(), config.text("region").trim().to_owned())
        .map_err(|_| "url_style: bucket and url make no host name; use path".into())
}

/// A client of one bucket.
pub struct S3 {
    api: ApiClient,
    bucket: Bucket,
    credentials: Credentials,
}

impl S3 {
    async fn upload(&self, object: Object) -> Result<Reply, String> {
        let (name, kind) =
            (object.name.clone(), if object.is_compressed { "application/gzip" } else { "application/x-ndjson" });
        let body = spawn_blocking(|| object.into_bytes()).await.map_err(|_| "the node stops")?;
        self.put_bytes(&name, kind, body).await
    }

    async fn put_bytes(&self, name: &str, kind: &str, body: Vec<u8>) -> Result<Reply, String> {
        // The signature covers the body only through the MD5 digest, which a bucket with Object Lock also requires.
        let prepare = || (BASE64_STANDARD.encode(Md5::digest(&body)), body);
        let (digest, body) = spawn_blocking(prepare).await.map_err(|_| "the node stops")?;
        let headers = [("content-md5", &*digest), ("content-type", kind)];
        let mut request = self.bucket.put_object(Some(&self.credentials), name);
        for (name, value) in headers {
            request.headers_mut().insert(name, value);
        }
        self.api.send("PUT", &request.sign(SIGNATURE_LIFETIME)[Position::BeforePath..], &headers, body).await
    }

    /// Describes an error by its code and message only, because the rest of the error document may quote the signed request.
    fn describe_error(&self, reply: &Reply) -> String {
        self.api.describe_error(reply.status, &["Code", "Message"].map(|name| xml_element_text(reply, name)).join(" "))
    }
}

/// The calls of a backup. Each error is a text for the operator.
impl S3 {
    /// `config` has the fields of [`BACKEND_S3`].
    pub fn for_backup(config: &Params, environment: &Environment) -> Result<S3, String> {
        let config = config.complete(BACKEND_S3.fields)?;
        connect(&config, environment, config.duration("request_timeout").max(BACKUP_REQUEST_LIMIT))
    }

    pub async fn write(&self, name: &str, body: Vec<u8>) -> Result<(), String> {
        let reply = self.put_bytes(name, "application/octet-stream", body).await?;
        if reply.status == 200 && reply.body.trim().is_empty() { Ok(()) } else { Err(self.describe_error(&reply)) }
    }

    /// Reads an object of this size.
    pub async fn read(&self, name: &str, size: u64) -> Result<Vec<u8>, String> {
        let (url, mut all) =
            (self.bucket.get_object(Some(&self.credentials), name).sign(SIGNATURE_LIFETIME), Vec::new());
        while (all.len() as u64) < size {
            let range = format!("bytes={}-{}", all.len(), size.min(all.len() as u64 + RANGE_BYTES) - 1);
            match self.api.send_for_bytes("GET", &url[Position::BeforePath..], &[("range", &range)], Vec::new()).await?
            {
                (200 | 206, part) if !part.is_empty() => all.extend_from_slice(&part),
                (status, body) => {
                    return Err(self.describe_error(&Reply { status, body: String::from_utf8_lossy(&body).into() }));
                }
            }
        }
        Ok(all)
    }

    /// Returns the names that begin with `prefix`, each with its size.
    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, String> {
        let (mut all, mut request) = (Vec::new(), self.bucket.list_objects_v2(Some(&self.credentials)));
        request.with_prefix(prefix);
        loop {
            let reply = self
                .api
                .send("GET", &request.sign(SIGNATURE_LIFETIME)[Position::BeforePath..], &[], Vec::new())
                .await?;
            let page = ListObjectsV2::parse_response(&reply.body).ok().filter(|_| reply.status == 200);
            let page = page.ok_or_else(|| self.describe_error(&reply))?;
            all.extend(page.contents.into_iter().map(|object| (object.key, object.size.unwrap_or(0))));
            let Some(token) = page.next_continuation_token else { return Ok(all) };
            request.with_continuation_token(token);
        }
    }

    pub async fn delete(&self, name: &str) -> Result<(), String> {
        let url = self.bucket.delete_object(Some(&self.credentials), name).sign(SIGNATURE_LIFETIME);
        let reply = self.api.send("DELETE", &url[Position::BeforePath..], &[], Vec::new()).await?;
        if matches!(reply.status, 200 | 204) { Ok(()) } else { Err(self.describe_error(&reply)) }
    }
}

impl ObjectStore for S3 {
    async fn put(&self, object: Object) -> Outcome {
        let reply = match self.upload(object).await {
            Ok(reply) => reply,
            Err(why) if is_timeout(&why) && self.check().await.is_ok() => return Outcome::Failed(why),
            Err(why) => return Outcome::Retry(why),
        };
        // The status alone is not enough to classify an error: an expired token and a wrong region also give 400.
        match (reply.status, xml_element_text(&reply, "Code")) {
            // S3 sends no body on success. A body comes from another server, such as the web console of the object store.
            (200, _) if reply.body.trim().is_empty() => Outcome::Delivered,
            (200, "") => Outcome::Retry(self.api.describe_error(200, "the answer is not that of S3")),
            (
                _,
                "KeyTooLongError"
                | "InvalidObjectName"
                | "XMinioInvalidObjectName"
                | "XMinioParentIsObject"
                | "ExistingObjectIsFile",
            ) => Outcome::Rejected(self.describe_error(&reply)),
            (413, _) | (_, "EntityTooLarge") => Outcome::BatchRejected(self.describe_error(&reply)),
            // A policy may deny some folders only.
            (_, "AccessDenied" | "InvalidArgument") | (500, _) => Outcome::Blocked(self.describe_error(&reply)),
            _ => Outcome::Retry(self.describe_error(&reply)),
        }
    }

    /// Tests by listing the bucket. The response to `HEAD` would not distinguish a wrong key from a write-only key.
    async fn check(&self) -> Result<(), String> {
        let mut request = self.bucket.get_object(Some(&self.credentials), "");
        request.query_mut().insert("max-keys", "1");
        let reply =
            self.api.send("GET", &request.sign(SIGNATURE_LIFETIME)[Position::BeforePath..], &[], Vec::new()).await?;
        match (reply.status, xml_element_text(&reply, "Code")) {
            (200, _) if reply.body.contains("ListBucketResult") => Ok(()),
            (200, _) => Err(self.api.describe_error(200, "the answer is not that of S3")),
            (403, "AccessDenied") => Ok(()),
            _ => Err(self.describe_error(&reply)),
        }
    }
}

/// Returns the text of an XML element in an S3 error response.
fn xml_element_text<'a>(reply: &'a Reply, name: &str) -> &'a str {
    reply.body.split_once(&format!("<{name}>")).and_then(|(_, rest)| rest.split('<').next()).unwrap_or_default()
}
