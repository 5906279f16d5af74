// Package text formats counts, rates, durations and command lines for people. It is pure.
package text
