// Package s3store keeps offloaded values in S3. Copy it into your program, and pass a Store to values.Offload.
package s3store
