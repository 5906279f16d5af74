package assistant

import (
	"fmt"
	"strings"
)

// A Version is the example after some edits of tasks.py. The zero value is the example as it is.
type Version struct {
	// OldRecipes has only what release 04c242f4 offers: signals by name, a plain return, and nothing for deploys.
	OldRecipes bool
	// RenamedSteps renames a function and a wait.
	RenamedSteps bool
	// RenamedField renames the customer's consent, and ReadsOldField mends that with an alias.
	RenamedField, ReadsOldField bool
	// Plain encrypts no values.
	Plain bool
	// PlainErrors encrypts values, but not logs and errors, so that the console can show and search those.
	PlainErrors bool
	// NoLimit leaves the queues without the provider's limit.
	NoLimit bool
}

// An edit replaces every occurrence of a text.
type edit struct{ old, new string }

func (v Version) edits() (all []edit) {
	if v.RenamedSteps {
		all = append(all, v.renameStep("answering", "answer", "draft"), v.renameStep("approval", "approve", "confirm"))
	}
	if v.PlainErrors {
		all = append(all, edit{"encode_logs_and_errors=True", "encode_logs_and_errors=False"})
	}
	if v.RenamedField {
		all = append(all, edit{"allow_training", "training_allowed"})
	}
	if v.ReadsOldField {
		const field = "training_allowed: bool = "
		all = append(all, edit{field + "True", field + `pydantic.Field(True, validation_alias=pydantic.AliasChoices("training_allowed", "allow_training"))`})
	}
	if v.Plain {
		all = append(all, edit{"value_codecs=[settings.ENCRYPTION]", "value_codecs=[]"})
	}
	if v.OldRecipes {
		all = append(all,
			edit{"{steps.address(approval)}", "{approval}"},
			edit{"    return await agent.handle(run).answer_async(address, approved)\n", decideByName},
			edit{`await steps.try_finish_async(f"finish-{turn}")`, "True"},
			edit{` dropped_fields="fail",`, ""})
	}
	return all
}

// decideByName learns only whether the task has ended, since a signal had no result.
const decideByName = `    try:
        await agent.handle(run).signal_async(address, approved)
    except ServerError as error:
        if error.reason != "TASK_ALREADY_COMPLETED":
            raise
        return Signaled(late=True)
    return Signaled()
`

func (v Version) renameStep(variable, from, to string) edit {
	assignment := func(name string) string { return fmt.Sprintf("    %s = f\"%s-{turn}\"\n", variable, name) }
	e := edit{assignment(from), assignment(to)}
	if !v.OldRecipes {
		e.new += fmt.Sprintf("    steps.renamed(%s, was=f\"%s-{turn}\")\n", variable, from)
	}
	return e
}

func (v Version) apply(code string) (string, error) {
	for _, e := range v.edits() {
		if !strings.Contains(code, e.old) {
			return "", fmt.Errorf("tasks.py no longer has %q", e.old)
		}
		code = strings.ReplaceAll(code, e.old, e.new)
	}
	return code, nil
}
