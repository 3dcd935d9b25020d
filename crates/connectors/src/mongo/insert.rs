//! The command `insert`, and the meaning of its answer.

use std::time::Duration;

use mongodb::bson::raw::cstr;
use mongodb::bson::{Document, RawArrayBuf, RawDocument, RawDocumentBuf, rawdoc};

use crate::fault::Fault;

const DUPLICATE_KEY: i32 = 11_000;
/// Error codes that are caused by the document itself.
const OF_DOCUMENT: [i32; 18] = [
    2,      // BadValue
    14,     // TypeMismatch
    15,     // Overflow
    22,     // InvalidBSON
    52,     // DollarPrefixedFieldName
    53,     // InvalidIdField
    55,     // InvalidDBRef
    57,     // DottedFieldName
    61,     // ShardKeyNotFound
    116,    // DocTooLargeForCapped
    121,    // DocumentValidationFailure
    171,    // CannotIndexParallelArrays
    201,    // CannotBuildIndexKeys
    10_334, // BSONObjectTooLarge
    16_755, // No valid geometry for an index.
    16_766, // An array in a hashed index.
    17_262, // No valid language for a text index.
    DUPLICATE_KEY,
];
/// Error codes for network failures, timeouts, elections, shutdowns and a full disk.
const OF_SERVER: [i32; 16] =
    [6, 7, 24, 50, 89, 91, 133, 189, 262, 9_001, 10_107, 11_600, 11_602, 13_435, 13_436, 14_031];

/// Errors that concern a whole collection, although they name a document: a missing privilege, a view, and quotas.
const OF_COLLECTION: [i32; 6] = [13, 20, 26, 166, 8_000, 12_501];

/// The point at which a write is confirmed.
#[derive(Clone, Copy)]
pub enum WriteConcern {
    /// The write is in the memory of the primary.
    Primary,
    /// The write is in the journals of a majority, so no crash or election can roll it back.
    Majority,
}

/// The reason why an ordered insert has stopped before its last document was written.
#[derive(Debug, PartialEq, Eq)]
pub enum InsertError {
    /// The documents before this index are written.
    At { index: usize, fault: Fault, is_duplicate_id: bool },
    /// No document is confirmed, although some may be written.
    Unconfirmed(Fault),
    /// Like `Unconfirmed`, but the insert has timed out although the server answers other requests.
    TimedOut(String),
}

pub(super) fn insert_command(
    collection: &str,
    documents: &[&RawDocument],
    concern: WriteConcern,
    limit: Duration,
) -> RawDocumentBuf {
    let concern = match concern {
        WriteConcern::Primary => rawdoc! { "w": 1 },
        // Shorter than the request timeout, so that the server reports the cause before the request times out.
        WriteConcern::Majority => {
            rawdoc! { "w": "majority", "wtimeout": i32::try_from(limit.as_millis() * 4 / 5).unwrap_or(i32::MAX) }
        }
    };
    let mut command = rawdoc! { "insert": collection, "ordered": true, "writeConcern": concern };
    command.append(cstr!("documents"), documents.iter().copied().collect::<RawArrayBuf>());
    command
}

/// Parses the answer to an insert of `count` documents.
pub(super) fn parse_answer(answer: &Document, count: usize) -> Result<(), InsertError> {
    let message = |error: &Document| error.get_str("errmsg").unwrap_or_default().to_owned();
    // Check the write concern first. If it failed, nothing is confirmed: neither the documents before a write error, nor the
    // existing document that caused a duplicate key error.
    if let Ok(error) = answer.get_document("writeConcernError") {
        let cause = format!("MongoDB has not replicated the write: {:.300}", message(error));
        return Err(InsertError::Unconfirmed(Fault::NoAnswer(cause)));
    }
    let number = |of: &Document, name| usize::try_from(of.get_i32(name).ok()?).ok();
    let error = answer.get_array("writeErrors").ok().and_then(|errors| errors.first()?.as_document());
    match error.map(|error| (error, number(error, "index"))) {
        None if number(answer, "n") == Some(count) => Ok(()),
        Some((error, Some(index))) if index < count => {
            let code = error.get_i32("code").unwrap_or_default();
            let is_duplicate_id =
                code == DUPLICATE_KEY && error.get_document("keyPattern").is_ok_and(|key| key.keys().eq(["_id"]));
            Err(match classify_error(code, &message(error)) {
                Fault::NoAnswer(why) => InsertError::Unconfirmed(Fault::NoAnswer(why)),
                fault if OF_COLLECTION.contains(&code) => InsertError::Unconfirmed(fault),
                fault => InsertError::At { index, fault, is_duplicate_id },
            })
        }
        _ => Err(InsertError::Unconfirmed(Fault::NoAnswer("MongoDB has not confirmed all documents".into()))),
    }
}

pub(super) fn classify_error(code: i32, message: &str) -> Fault {
    let cause = format!("MongoDB answers {code}: {message:.300}");
    if OF_DOCUMENT.contains(&code) {
        Fault::BadAnswer(cause)
    } else if OF_SERVER.contains(&code) {
        Fault::NoAnswer(cause)
    } else {
        Fault::BadQuery(cause)
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::doc;

    use super::*;

    fn failed(code: i32, key: &str) -> Document {
        doc! { "n": 1, "writeErrors": [{ "index": 1, "code": code, "keyPattern": { key: 1 } }] }
    }

    #[test]
    fn an_error_names_its_document() {
        let stop = |code, key| parse_answer(&failed(code, key), 3).unwrap_err();
        assert!(matches!(stop(DUPLICATE_KEY, "_id"), InsertError::At { index: 1, is_duplicate_id: true, .. }));
        assert!(matches!(
            stop(DUPLICATE_KEY, "serial"),
            InsertError::At { fault: Fault::BadAnswer(_), is_duplicate_id: false, .. }
        ));
        assert!(matches!(stop(8_000, ""), InsertError::Unconfirmed(Fault::BadQuery(_))));
        assert!(matches!(stop(987_654, ""), InsertError::At { fault: Fault::BadQuery(_), .. }));
    }

    #[test]
    fn a_write_that_an_election_may_take_back_is_repeated() {
        assert_eq!(parse_answer(&doc! { "n": 3 }, 3), Ok(()));
        let mut duplicate = failed(DUPLICATE_KEY, "_id");
        duplicate.insert("writeConcernError", doc! { "code": 64 });
        for answer in [doc! { "n": 3, "writeConcernError": {} }, duplicate, failed(11_602, ""), doc! { "n": 2 }] {
            assert!(matches!(parse_answer(&answer, 3), Err(InsertError::Unconfirmed(Fault::NoAnswer(_)))), "{answer}");
        }
    }
}
