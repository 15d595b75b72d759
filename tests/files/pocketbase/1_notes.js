// PocketBase runs this migration at its first start. Anybody may read and write the notes.
migrate((app) => {
  const fields = [{ name: "text", type: "text" }, { name: "upload", type: "file", maxSize: 1 << 28 }]
  app.save(new Collection({ name: "notes", type: "base", fields, listRule: "", viewRule: "", createRule: "", updateRule: "", deleteRule: "" }))
  // Without a superuser, PocketBase would try to open a browser.
  const superuser = new Record(app.findCollectionByNameOrId("_superusers"))
  superuser.set("email", "test@example.com")
  superuser.setRandomPassword()
  app.save(superuser)
})
