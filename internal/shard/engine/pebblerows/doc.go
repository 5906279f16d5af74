// Package pebblerows is what the engines share: they keep their rows in Pebble, and apply logged commands to them.
package pebblerows
