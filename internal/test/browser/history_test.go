package browser

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// troubles makes the shop's providers refuse a subject, or be slow at an effect.
const troubles = `
CREATE TABLE troubles (refused text, slow text);
INSERT INTO troubles VALUES ('', '');
CREATE FUNCTION trouble() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
  IF NEW.subject = (SELECT refused FROM troubles) THEN RAISE 'the mailbox is full'; END IF;
  IF NEW.effect = (SELECT slow FROM troubles) THEN PERFORM pg_sleep(2); END IF;
  RETURN NEW;
END $$;
CREATE TRIGGER trouble BEFORE INSERT ON ledger FOR EACH ROW EXECUTE FUNCTION trouble();`

// shop is a scene with the worker of examples/shop.
type shop struct {
	*scene
	db *pgx.Conn
}

func startShop(t *testing.T) *shop {
	s := &shop{scene: prepare(t, "dev", "--test-clock")}
	s.Set("MATCHING_KEEP_COMPLETED=720h")
	s.start()
	url := pgtest.New(t).URL()
	schema, err := os.ReadFile("../../../examples/shop/schema.sql")
	s.must(err)
	s.db, err = pgx.Connect(t.Context(), url)
	s.must(err)
	s.sql(string(schema) + troubles)
	// harness.Build would put a program named "go" on the PATH of the SDKs' tests.
	program := filepath.Join(t.TempDir(), "shop")
	err = harness.BuildVariant(t.Context(), "../../..", program, nil, "./examples/shop/go")
	s.must(err)
	worker := exec.Command(program, "worker")
	worker.Env = []string{"SWITCHYARD_ADDRESS=" + s.Addr, "DATABASE_URL=" + url}
	harness.StartProcess(t, worker)
	return s
}

func (s *shop) sql(statement string) {
	_, err := s.db.Exec(s.t.Context(), statement)
	s.must(err)
}

func (s *shop) ledger(query string) []string {
	rows, _ := s.db.Query(s.t.Context(), query) // CollectRows returns the error.
	values, err := pgx.CollectRows(rows, pgx.RowTo[string])
	s.must(err)
	return values
}

// day sends two emails and places five orders, of which the last ones stay undecided.
func (s *shop) day(number, undecided int) {
	for _, to := range []string{"ann@example.com", "bob@example.com"} {
		s.add("emails", Object{"kind": "send_email", "maxAttempts": 1, "json": Object{"to": to}}, 1)
	}
	for i := 1; i <= 5; i++ {
		id := fmt.Sprint("order-", 5*number+i)
		order := Object{"id": id, "customer": fmt.Sprint("customer-", 5*number+i), "items": []string{"lamp"}}
		s.add("orders", Object{"kind": "fulfil", "unique": Object{"value": id}, "json": order}, 1)
		if i <= 5-undecided {
			s.run("task", "signal", "orders", "--unique", id, "approved", fmt.Sprint(id != "order-17"))
		}
	}
	s.must(Until(s.t.Context(), func() error {
		waiting := s.run("task", "search", "--step", "approved", "-q")
		if unfinished := s.run("task", "search", "--state", "ready,leased,retrying,delayed,held", "-q"); unfinished != waiting || len(strings.Fields(waiting)) != undecided {
			return fmt.Errorf("these tasks are unfinished: %s", unfinished)
		}
		return nil
	}))
}

// week runs from noon on the next Monday to Sunday.
func (s *shop) week() {
	const week = 7 * 24 * time.Hour
	monday := time.Now().Truncate(week).Add(week + 12*time.Hour) // The zero time is a Monday.
	s.run("clock", "--advance", time.Until(monday).String())
	changes := map[int]string{1: "refused = 'ann@example.com'", 2: "refused = ''", 4: "slow = 'pack'"}
	for day := range 6 {
		if change := changes[day]; change != "" {
			s.sql("UPDATE troubles SET " + change)
		}
		s.day(day, 0)
		s.run("clock", "--advance", "24h")
	}
	s.day(6, 2)
}

func (s *scene) expectRows(with string, want int) {
	s.t.Helper()
	got := s.Eval(fmt.Sprintf(`String([...document.querySelectorAll(".tasks tbody tr")].filter(row => new RegExp(%q, "s").test(row.innerText)).length)`, with))
	if got != fmt.Sprint(want) || want == 0 {
		s.t.Errorf("%s rows have %q, want %d:\n%s", got, with, want, s.Text())
	}
}

func TestHistory_answersQuestionsAboutAWeekWithinThreeActions(t *testing.T) {
	s := startShop(t)
	s.week()

	// What happened to order 17?
	s.Open("/")
	s.Type("q", "order-17\r")
	s.Press("a task in orders")
	s.See("refunded")
	effects := s.ledger("SELECT effect FROM ledger WHERE subject = 'order-17' ORDER BY seq")
	if strings.Join(effects, " ") != "charge refund" {
		t.Errorf("the ledger has %q", effects)
	}

	// Why did Ann get no email on Tuesday?
	s.Open("/")
	s.Type("q", "ann@example.com\r")
	s.See("7 match")
	s.expectRows("Dead.*the mailbox is full.*Tue", 1)
	s.expectRows("Completed", len(s.ledger("SELECT effect FROM ledger WHERE subject = 'ann@example.com'")))

	// Which kind got slower?
	s.Open("/")
	s.Press("Kinds")
	s.See("pack got slower")
	s.See("Slower since Fri")

	// Who is waiting for approval?
	s.Open("/")
	s.Press("Tasks")
	s.Press("At a step")
	s.See("2 match")
	waiting := s.ledger("SELECT min(detail #>> '{}') FROM ledger GROUP BY subject HAVING array_agg(effect) = '{charge}'")
	s.expectRows("approved", len(waiting))
	for _, customer := range waiting {
		s.expectRows(customer, 1)
	}
}
