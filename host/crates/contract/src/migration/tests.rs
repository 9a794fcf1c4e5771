//! Tests of schema changes.
