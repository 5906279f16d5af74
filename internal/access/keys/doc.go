// Package keys keeps API keys in the store, and implements v1.AccessService.
//
// All keys are in one bucket. Every node reads them twice a second, so a new key works, and a revoked
// one is refused, within a second on all nodes. A node also remembers in a file what it has read last:
// after a restart it knows whom to let in before it reaches the store, and when most of the store is
// down, operators can still use their keys.
//
//	space  key     value
//	0x20   key id  version 1 | flags 1 | SHA-256 of the key 32 | v1.AccessKey
//	0x2e   r or l  version 1 | Unix nanoseconds 8; see marks
//	0x2f   key id  version 1 | last use in Unix seconds 8 | IP address 16
package keys
