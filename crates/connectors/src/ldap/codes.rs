//! Result codes (RFC 4511, appendix A).

pub(crate) const SUCCESS: u32 = 0;
pub(crate) const OPERATIONS_ERROR: u32 = 1;
pub(crate) const TIME_LIMIT_EXCEEDED: u32 = 3;
pub(crate) const SIZE_LIMIT_EXCEEDED: u32 = 4;
pub(crate) const STRONGER_AUTH_REQUIRED: u32 = 8;
pub(crate) const REFERRAL: u32 = 10;
pub(crate) const CONFIDENTIALITY_REQUIRED: u32 = 13;
pub(crate) const CONSTRAINT_VIOLATION: u32 = 19;
pub(crate) const NO_SUCH_OBJECT: u32 = 32;
pub(crate) const INAPPROPRIATE_AUTHENTICATION: u32 = 48;
pub(crate) const INVALID_CREDENTIALS: u32 = 49;
pub(crate) const INSUFFICIENT_ACCESS_RIGHTS: u32 = 50;
pub(crate) const BUSY: u32 = 51;
pub(crate) const UNAVAILABLE: u32 = 52;
pub(crate) const UNWILLING_TO_PERFORM: u32 = 53;
pub(crate) const OTHER: u32 = 80;

/// Result codes that mean a problem of the server, regardless of the request. Another server may answer.
pub(crate) const OF_SERVER: [u32; 7] =
    [OPERATIONS_ERROR, TIME_LIMIT_EXCEEDED, STRONGER_AUTH_REQUIRED, CONFIDENTIALITY_REQUIRED, BUSY, UNAVAILABLE, OTHER];
/// Result codes with which a bind is refused because of the account: the password is wrong, or the account is locked.
pub(crate) const OF_ACCOUNT: [u32; 6] = [
    CONSTRAINT_VIOLATION,
    NO_SUCH_OBJECT,
    INAPPROPRIATE_AUTHENTICATION,
    INVALID_CREDENTIALS,
    INSUFFICIENT_ACCESS_RIGHTS,
    UNWILLING_TO_PERFORM,
];
