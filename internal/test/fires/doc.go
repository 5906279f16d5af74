// Package fires makes many schedules that fire every minute, and judges whether each fire has added exactly one task.
// The test in virtual time and the one on real processes share it.
package fires
