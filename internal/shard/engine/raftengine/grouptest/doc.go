// Package grouptest has the tests of whole replica sets: several engines in one process that lose each other and
// their disks. Tests of elections, hand-overs and stalls run in virtual time. Those of damage, copies and
// recovery talk over loopback.
package grouptest
