//! Name and version of the product.

/// Name of the product.
pub const PRODUCT: &str = "FlockMQ";

/// Version of the product.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
