// Package yamltext parses the YAML that people write, and explains its usual mistakes.
package yamltext
