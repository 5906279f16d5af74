// Package shop runs examples/shop as real processes, with PostgreSQL and nginx, and plays its customers.
//
// Package audit judges what came of it. The cluster and its faults are in internal/test/faults, under the flag -shop.
package shop
