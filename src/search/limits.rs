//! The limits of indexes and queries. They decide the results of log entries.

/// The number of indexes. Each write to a key compares it with the prefixes of all of them.
pub const INDEXES_MAX: usize = 1_000;

/// The size of the arguments of `FT.CREATE`, in bytes.
pub const DEFINITION_BYTES_MAX: usize = 256 << 10;

/// The number of prefixes of an index.
pub const PREFIXES_MAX: usize = 128;

/// The number of attributes of an index, and of the fields that a search returns for a key.
pub const ATTRIBUTES_MAX: usize = 1_024;

/// The number of attributes of an index that have the same field or path.
pub const REPETITIONS_MAX: usize = 4;

/// The steps for all attributes of a key in one index. A key that needs more is kept out of the index.
pub const RECORD_STEPS_MAX: usize = 200_000_000;

/// The number of components of a vector.
pub const DIMENSIONS_MAX: usize = 32_768;

/// The size of the record of a key in one index, in bytes. A larger one keeps the key out of the index.
pub const RECORD_BYTES_MAX: usize = 16 << 20;

/// The memory for the values that a path passes in one document, in bytes; each needs 64. With more, the key
/// is kept out of the index. Even the smallest node must have that memory when it loads a snapshot.
pub const PATH_BYTES_MAX: usize = 4 << 20;

/// The size of a query with the values of its parameters, in bytes.
pub const QUERY_BYTES_MAX: usize = 1 << 20;

/// The number of conditions in a query. A list of whole tags is one condition.
pub const CONDITIONS_MAX: usize = 4_096;

/// How deeply the parts of a query may be nested.
pub const DEPTH_MAX: usize = 128;

/// The highest sum of the offset and the count of `LIMIT`, and the highest count of `KNN`.
pub const RESULTS_MAX: usize = 1_000_000;

/// The steps of one search, which take about ten seconds.
pub const SEARCH_STEPS_MAX: usize = 1_000_000_000;
