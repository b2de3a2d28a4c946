package pgstore

// This file gives what Setup creates to the owner of the lock table. Suppose that a role with a lifetime of an hour, as
// from Vault, adds a function after an upgrade. It would own that function, and PostgreSQL would then refuse to drop
// the role.

// tableOwnerSQL evaluates to the role that owns the lock table.
const tableOwnerSQL = `(select relowner from pg_class where oid = to_regclass('SCHEMA.lock'))`

// transferableSQL reports whether a function belongs to a role other than the owner of the tables,
// and this user may change that.
const transferableSQL = `exists (select from pg_proc where oid = to_regproc('SCHEMA.FUNCTION') and proowner <> ` + tableOwnerSQL + `
	and pg_has_role(proowner, 'usage') and pg_has_role(` + tableOwnerSQL + `, 'member'))`

// transferSQL gives the functions and tables that the current transaction has written to the owner
// of the lock table. It does not select them by name, because the schema may also contain the
// application's objects. If the server forbids the transfer, they work under their creator.
const transferSQL = `
do $$
declare
  owner regrole := ` + tableOwnerSQL + `;
  object text;
begin
  for object in
    select 'function ' || oid::regprocedure from pg_proc
      where pronamespace = to_regnamespace('SCHEMA') and proowner <> owner and xmin = pg_current_xact_id()::xid
    union all
    select 'table ' || oid::regclass from pg_class
      where oid = to_regclass('SCHEMA.value') and relowner <> owner and xmin = pg_current_xact_id()::xid
  loop
    execute format('alter %s owner to %s', object, owner);
  end loop;
exception when insufficient_privilege then null;
end $$;
`
