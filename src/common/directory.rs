//! What a broker reports of a log directory.

/// A log directory, as a broker reports it. Sizes are in bytes.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    pub path: String,
    /// Whether the directory has failed. It then has no sizes.
    pub is_offline: bool,
    /// The size of the directory's volume; 0 if the broker does not tell.
    pub total: i64,
    pub free: i64,
    /// Each topic with the index and the size of its replicas, if those were requested.
    pub topics: Vec<(String, Vec<(i32, i64)>)>,
    /// Each topic with the size of the copies that moves from the broker's other directories write.
    pub copies: Vec<(String, i64)>,
}

impl Directory {
    pub const fn hides_its_size(&self) -> bool {
        !self.is_offline && self.total == 0
    }

    /// Whether two directories seem to be on one volume. A broker does not name its volumes, and
    /// writes go on while it reads their sizes, so their free space may differ a little.
    pub const fn shares_volume(&self, other: &Self) -> bool {
        self.total == other.total && self.free.abs_diff(other.free) <= self.total as u64 >> 16
    }
}
