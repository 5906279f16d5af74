require "test_helper"

class SwitchyardTest < ActiveSupport::TestCase
  test "equal adds pass the query cache" do
    User.cache { 2.times { Switchyard.add(:shop, :bonus, name: "Ann") } }
    assert_equal 2, User.connection.select_value("SELECT count(*) FROM switchyard_outbox.tasks")
  end

  test "first_time? passes the query cache" do
    answers = User.cache { User.transaction { Array.new(2) { Switchyard.first_time?(7) } } }
    assert_equal [true, false], answers
  end

  test "first_time? fails outside a transaction" do
    error = assert_raises(RuntimeError) { Switchyard.first_time?("key") }
    assert_match "needs a transaction", error.message
  end
end
