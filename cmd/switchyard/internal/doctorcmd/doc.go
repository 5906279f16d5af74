// Package doctorcmd has the command that examines a cluster. It gathers the facts, which package doctor judges, and writes
// the support file.
package doctorcmd
