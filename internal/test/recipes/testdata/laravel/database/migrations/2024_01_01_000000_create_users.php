<?php

use Illuminate\Database\Migrations\Migration;
use Illuminate\Support\Facades\DB;

return new class extends Migration {
    public function up(): void
    {
        DB::statement('CREATE TABLE users (name text PRIMARY KEY, credit int NOT NULL DEFAULT 0)');
    }

    public function down(): void
    {
        DB::statement('DROP TABLE users');
    }
};
