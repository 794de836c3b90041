// Package snapshot reads and writes the files of snapshots and backups. A file has a header,
// records, and a footer. The state machines decide what the records contain.
//
// Goals, in this order:
//
//  1. The reader detects all damage. It returns an error if a bit is flipped, if the end is
//     missing, if a record is lost or repeated, or if there are bytes after the end.
//  2. The error reports the byte offset of the damage.
//  3. Neither the reader nor the writer holds the whole file in memory. The reader allocates no more than
//     one record, and no more than it reads, even if a length is wrong.
//
// Files are not compressed, encrypted or signed.
//
// # Layout
//
// Integers are little-endian. CRC is CRC-32C (Castagnoli).
//
// The header is 40 bytes long. In all future versions, magic, format version and CRC must stay where
// they are, so that a reader can distinguish an unknown version from damage.
//
//	off  size  field
//	  0     8  magic, "RLSNAP\r\n"
//	  8     2  format version, 1
//	 10     1  kind: 1 buckets, 2 catalog, 3 backup
//	 11     1  0
//	 12     2  version of the content; for kinds 1 and 2, the cluster's format
//	 14     2  0
//	 16     4  shard: number of the Raft group
//	 20     4  CRC of the rest of the header
//	 24     8  index: the last Raft index in this state
//	 32     8  time: the last cluster time in this state, nanoseconds
//
// Any number of records follow, each:
//
//	off  size  field
//	  0     1  type, 1 to 255; each kind has its own
//	  1     3  length n of the payload, 0 to 2^24-1
//	  4     4  CRC of the four bytes above and the payload
//	  8     n  payload
//
// The file ends with the footer, a record of type 0 with 40 bytes of payload:
//
//	off  size  field
//	  8     8  number of records, without the footer
//	 16    32  SHA-256 of all bytes of the file before the footer
//
// # After a crash
//
// [Writer.Close] writes the footer. If the process crashes before that, reading the file returns
// a [CorruptError]. After Close, the caller must sync the file and then rename it.
package snapshot
