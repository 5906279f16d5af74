// Package accesscmd has the commands that manage API keys and certificates.
package accesscmd
