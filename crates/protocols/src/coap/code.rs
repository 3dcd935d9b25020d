//! The methods and response codes of RFC 7252 §12.1: three bits of class, five of detail.
#![allow(missing_docs, reason = "the names are those of the standard")]

pub const EMPTY: u8 = 0;
pub const GET: u8 = 1;
pub const POST: u8 = 2;
pub const PUT: u8 = 3;
pub const DELETE: u8 = 4;
pub const FETCH: u8 = 5;
pub const IPATCH: u8 = 7;
pub const CREATED: u8 = code(2, 1);
pub const DELETED: u8 = code(2, 2);
pub const CHANGED: u8 = code(2, 4);
pub const CONTENT: u8 = code(2, 5);
/// Code 2.07, from a draft of CoAP publish-subscribe. As in 4.4, it tells a new observer that the value is outdated.
pub const NO_CONTENT: u8 = code(2, 7);
pub const CONTINUE: u8 = code(2, 31);
pub const BAD_REQUEST: u8 = code(4, 0);
pub const UNAUTHORIZED: u8 = code(4, 1);
pub const BAD_OPTION: u8 = code(4, 2);
pub const FORBIDDEN: u8 = code(4, 3);
pub const NOT_FOUND: u8 = code(4, 4);
pub const METHOD_NOT_ALLOWED: u8 = code(4, 5);
pub const NOT_ACCEPTABLE: u8 = code(4, 6);
pub const INCOMPLETE: u8 = code(4, 8);
pub const PRECONDITION_FAILED: u8 = code(4, 12);
pub const TOO_LARGE: u8 = code(4, 13);
pub const UNSUPPORTED_FORMAT: u8 = code(4, 15);
pub const INTERNAL_ERROR: u8 = code(5, 0);
pub const NOT_IMPLEMENTED: u8 = code(5, 1);
pub const UNAVAILABLE: u8 = code(5, 3);
pub const NO_PROXY: u8 = code(5, 5);

const fn code(class: u8, detail: u8) -> u8 {
    (class << 5) | detail
}

pub fn is_request(code: u8) -> bool {
    code != EMPTY && code >> 5 == 0
}

pub fn is_response(code: u8) -> bool {
    matches!(code >> 5, 2..=5)
}

pub fn is_success(code: u8) -> bool {
    code >> 5 == 2
}
