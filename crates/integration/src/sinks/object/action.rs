//! The actions `data_to_s3` and `data_to_file`.

use super::files::BACKEND_FILE;
use super::line::ObjectLineEncoder;
use super::s3::BACKEND_S3;
use crate::component::{ActionType, Behaviour};
use crate::form::{Field, FieldKind};

#[rustfmt::skip]
pub const DATA_TO_S3: ActionType = ActionType {
    name: "data_to_s3",
    app: "emqx_rule_engine",
    category: "data_persist",
    for_events: "$any",
    title: ["Data to S3", "保存到 S3"],
    description: ["Stores each batch of results as an object of JSON lines.", "将每批结果保存为一个 JSON Lines 对象。"],
    resource_types: &[BACKEND_S3.name],
    fields: &[
        Field::new("key", FieldKind::Text, ["Folder", "目录"],
            ["A template for the folder, in which each batch gets a unique name. Empty: the date.", "目录的模板，每批数据在其中使用唯一的名称。留空则使用日期。"]).default(""),
        Field::new("payload_tmpl", FieldKind::LongText, ["Line", "行内容"],
            ["A template. Empty: the whole result as JSON.", "模板。留空则写入 JSON 格式的完整结果。"]).default(""),
        Field::new("compression", FieldKind::Choice(&["none", "gzip"]), ["Compression", "压缩"],
            ["`gzip` adds `.gz` to the names.", "`gzip` 会在名称后加上 `.gz`。"]).default("none"),
        Field::new("batch_size", FieldKind::Number(1, 100_000), ["Batch size", "批量大小"],
            ["The most lines in a batch. It also ends at 1 MB.", "一批最多包含的行数。达到 1 MB 时也会结束。"]).default("10000"),
        Field::new("batch_time", FieldKind::Number(0, 3_600_000), ["Batch time", "批量时间"],
            ["Milliseconds that a line may wait for others.", "一行等待其他行的最长毫秒数。"]).default("5000"),
        Field::new("batch_pool_size", FieldKind::Number(1, 1_024), ["Parallel batches", "并行批次"],
            ["Batches that are collected side by side. More are faster, and each is smaller.", "并行收集的批数。越多越快，但每批越小。"]).default("1").advanced(),
    ],
    behaviour: Behaviour::Send(|params, _, _| Ok(Box::new(ObjectLineEncoder::new(params)?))),
};

pub const DATA_TO_FILE: ActionType = ActionType {
    name: "data_to_file",
    title: ["Data to Files", "保存到文件"],
    description: ["Stores each batch of results as a file of JSON lines.", "将每批结果保存为一个 JSON Lines 文件。"],
    resource_types: &[BACKEND_FILE.name],
    ..DATA_TO_S3
};
