// Package postgrescmd has the commands that work directly on a replica set's schema in PostgreSQL.
package postgrescmd
