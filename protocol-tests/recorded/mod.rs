//! kraftd compared with bytes and texts that Java wrote.

mod answers;
mod codec;
mod image;
mod records;
mod storage_tool;
mod traffic;
