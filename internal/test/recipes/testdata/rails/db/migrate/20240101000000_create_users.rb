class CreateUsers < ActiveRecord::Migration[6.1]
  def change
    create_table :users do |t|
      t.text :name, index: { unique: true }
      t.integer :credit, null: false, default: 0
    end
  end
end
