// Package s3test starts SeaweedFS as an S3 server for tests. Its program weed must be on PATH.
package s3test
