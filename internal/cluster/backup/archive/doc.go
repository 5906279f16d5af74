// Package archive keeps backups in a directory or an S3 bucket. Its format is covered by the data promise.
//
//	backups/ID.json     the manifest of a backup, written last
//	data/KEY/xx/NAME    a blob, compressed with zstd and perhaps encrypted; KEY is the key's ID, or "plain"
//	locks/NAME          keeps a prune and a backup from running at once, or a prune from removing what is being read
//
// The rows of a backup, sorted, are cut into parts of a few MiB. A part is a blob of records (see package record), followed by
// blobs of changes. A manifest names the blobs of an index, which name those of the parts. A blob is named after the hash of
// its content, so the manifest vouches for every byte.
//
// A new backup compares its rows with those of the previous one, part by part, and reuses that one's blobs if they are intact
// and little has changed. It never depends on another manifest, so backups can be removed in any order.
package archive
