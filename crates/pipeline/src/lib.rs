//! The machine that buffers, batches and repeats the records for a sink.

#![forbid(unsafe_code)]
