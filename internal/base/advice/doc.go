// Package advice tells a program of settings that are accepted, but probably do not do what it expects.
package advice
