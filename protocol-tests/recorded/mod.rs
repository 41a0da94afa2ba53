//! kraftd compared with bytes and texts that Java wrote.

mod answers;
mod codec;
mod compare;
mod coverage;
mod image;
mod records;
mod storage_tool;
mod traffic;
