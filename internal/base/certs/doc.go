// Package certs has the certificates of a node. A [Source] reads them from PEM files, and
// reads them again when the files change, so renewing a certificate needs no restart. An
// [Authority] signs certificates for those who have no other authority yet.
package certs
