// Package views reads the rows of a bucket or a partition at one moment, without asking the partition's owner.
package views
