// Package textfile finds and reads the small files that people write: settings, profiles and keys.
package textfile
