package errorgroup

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestParse_identifiersSplitAGroupAndDataDoesNot(t *testing.T) {
	for _, format := range []string{
		"KeyError: '%s'", "AttributeError: 'Order' object has no attribute '%s'", "NameError: name '%s' is not defined",
		"TypeError: Cannot read properties of undefined (reading '%s')", `ERROR: column "%s" does not exist`, `json: unknown field "%s"`,
		"undefined method `%s' for nil",
	} {
		parse := func(name string) Pattern { return Parse(fmt.Sprintf(format, name)) }
		data, ids := parse("17"), map[string]bool{}
		for _, value := range []string{"order-17", "u42", "ann@example.com", "10.0.0.1", "report.pdf", "/tmp/a", "cus_NffrFeUf", "xKqPzmWb", "deadbeef",
			"6f1c2a9e-52b1-4c11-9a0e-0d7f3b6c1a55", "Ann Lee", "my-first-post", "user42", ""} {
			require.Equal(t, data.ID(), parse(value).ID(), "%s with %s", format, value)
		}
		for _, name := range []string{"email", "customer_id", "customerId", "DATABASE_URL", "__init__", "17"} {
			p := parse(name)
			ids[p.ID()] = true
			require.True(t, p.In(p.ID()) && p.In(data.BroadID()) && Akin(p.ID(), p.BroadID()))
			require.Equal(t, name == "17", p.In(data.ID()), "the group of the data selects no other")
		}
		require.Len(t, ids, 6, format)
	}
	for _, format := range []string{`customer "%s" has no endpoint`, `key "%s" is locked`, `unsuitable "%s"`} {
		require.Equal(t, Parse(fmt.Sprintf(format, "acme")).ID(), Parse(fmt.Sprintf(format, "globex")).ID())
	}
}

func TestBroadID_isTheIDThatAReleaseStored(t *testing.T) {
	require.Equal(t, "68ada6ff9b52", Parse("KeyError: 'email'").BroadID())
	require.Equal(t, "68ada1bc747a", Parse("KeyError: 'email'").ID())
}

func TestHeadline_isOneShortLineThatSurvivesACut(t *testing.T) {
	deep := strings.Replace(pythonTrace, "    raise", strings.Repeat("  File \"/app/a.py\", line 1, in f\n    f()\n", 300)+"    raise", 1)
	for _, text := range []string{deep, deep + strings.Repeat("[SQL: INSERT]\n", 900), "exit status 1: " + deep} {
		for _, limit := range []int{512, 4096, 1 << 20} {
			require.Equal(t, "shop.BadOrder: order 4711 has no total", Headline(api.CutError(text, limit)))
		}
	}
	require.Equal(t, `{ "code": "expired"`, Headline("{\n  \"code\": \"expired\"\n}"))
	require.LessOrEqual(t, len(Headline(strings.Repeat("é", 4000))), maxHeadline)
}

func TestHeadline_ofAnExceptionGroupIsItsLastException(t *testing.T) {
	const text = `  + Exception Group Traceback (most recent call last):
  |   File "/app/worker.py", line 9, in main
  |     async with asyncio.TaskGroup() as group:
  | ExceptionGroup: unhandled errors in a TaskGroup (1 sub-exception)
  +-+---------------- 1 ----------------
    | Traceback (most recent call last):
    |   File "/app/worker.py", line 4, in send
    | KeyError: 'email'
    +------------------------------------
`
	require.Equal(t, "KeyError: 'email'", Headline(text))
	require.Equal(t, "KeyError: 'email'", Parse(text).String())
	require.Equal(t, digest("+ Exception Group Traceback (most recent call last): | File \x00, line \x00, in main"), Parse(text).BroadID())
	require.Equal(t, Parse(text).BroadID(), Parse(text).broad().ID())
}

// The files are the output of Python 3.11.
func TestParse_tellsExceptionGroupsApartByTheirCausesWhereverTheyAreCut(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	const key, connection = "KeyError: 'email'", "ConnectionError: mail server is down"
	for name, want := range map[string]string{"key": key, "bare": key, "connection": connection, "long": connection} {
		output, err := os.ReadFile("testdata/group_" + name + ".txt")
		require.NoError(t, err)
		for _, before := range []string{"", strings.Repeat("sending a mail\n", 400)} {
			for limit := 512; limit < 5000; limit += 37 {
				text := api.CutError("exit status 1: "+strings.TrimSpace(before+string(output)), limit)
				require.Equal(t, want, Headline(text), text)
				require.Equal(t, Parse(want).ID(), Parse(text).ID(), text)
			}
		}
	}
}

func TestParse_ignoresColoursButKeepsTheBroadIDOfARelease(t *testing.T) {
	const frame = "  File \x1b[35m\"/app/worker.py\"\x1b[0m, line \x1b[35m4\x1b[0m, in \x1b[35msend\x1b[0m\n    \x1b[31morder\x1b[0m\x1b[1;31m[\"email\"]\x1b[0m\n"
	const exception = "\x1b[1;35mKeyError\x1b[0m: \x1b[35m'email'\x1b[0m"
	text := pythonTraceback + "\n" + strings.Repeat(frame, 90) + exception + "\n" + strings.Repeat("cleaning up\n", 500)
	for _, limit := range []int{512, 4096, 1 << 20} {
		cut := api.CutError(text, limit)
		require.Equal(t, "KeyError: 'email'", Headline(cut))
		require.Equal(t, Parse("KeyError: 'email'").ID(), Parse(cut).ID())
		require.Equal(t, digest(parse(exception).Shape), Parse(cut).BroadID())
	}
}

func TestParse_keepsNamesWithADigitAHyphenOrASpace(t *testing.T) {
	ids := map[string]bool{}
	for _, name := range []string{"address1", "address2", "Content-Type", "first name", "17"} {
		ids[Parse("KeyError: '"+name+"'").ID()] = true
	}
	require.Len(t, ids, 5)
}
