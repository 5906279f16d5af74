package cli

import "github.com/spf13/cobra"

// PostgresFlags adds --postgres-url and --postgres-schema to c. The function that it returns has those that were given as
// variables, to be appended to the environment from which a configuration is loaded.
func PostgresFlags(c *cobra.Command) func() []string {
	f := c.Flags()
	url := f.String("postgres-url", "", "`URL` of the PostgreSQL database that has the data; SWITCHYARD_POSTGRES_URL keeps its password out of the process list")
	schema := f.String("postgres-schema", "", "`SCHEMA` in that database (default switchyard, in a cluster switchyard_SET)")
	return func() (environ []string) {
		if f.Changed("postgres-url") {
			environ = append(environ, "SWITCHYARD_POSTGRES_URL="+*url)
		}
		if f.Changed("postgres-schema") {
			environ = append(environ, "SWITCHYARD_POSTGRES_SCHEMA="+*schema)
		}
		return environ
	}
}
