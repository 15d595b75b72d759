<?php
// PUT /notes/KEY stores a note, and GET /notes returns all of them. As usual in PHP, each request opens the database anew.

$database = new PDO('sqlite:' . getenv('DIRECTORY') . '/data/notes.db');
if ($_SERVER['REQUEST_METHOD'] === 'PUT') {
    $database->prepare('INSERT INTO notes VALUES (?, ?)')->execute([basename($_SERVER['REQUEST_URI']), file_get_contents('php://input')]);
    echo 'stored';
} else {
    echo json_encode((object) $database->query('SELECT key, value FROM notes')->fetchAll(PDO::FETCH_KEY_PAIR));
}
