-- Restoring a dump rewinds neither the log nor the timeline. It either creates
-- the record's table again, with a new OID, or inserts the row again. The column
-- home is the OID of the table in which the record last began a quarantine, or 0
-- for a row that has just been inserted.

-- All requests queue behind ALTER TABLE, so it must not wait for a running dump.
set local lock_timeout = '100ms';

-- The first default applies to the existing row, so an upgrade causes no quarantine.
alter table SCHEMA.record add column if not exists home oid not null default 'SCHEMA.record'::regclass::oid;
alter table SCHEMA.record alter column home set default 0;

create or replace function SCHEMA.set_home_v4() returns trigger language plpgsql as $$
begin
  new.home := case tg_op when 'INSERT' then 0 else tg_relid end;
  return new;
end $$;
create or replace trigger clear_home before insert on SCHEMA.record for each row execute function SCHEMA.set_home_v4();
create or replace trigger set_home before update on SCHEMA.record for each row
  when (new.life > old.life and new.ends > 0) execute function SCHEMA.set_home_v4();
-- Restore scripts often set session_replication_role, which disables other triggers.
alter table SCHEMA.record enable always trigger clear_home, enable always trigger set_home;

-- restored_v4 returns true, or fails if the restore has not finished. A restore
-- adds primary keys and triggers last, and until then requests would insert
-- duplicate rows.
create or replace function SCHEMA.restored_v4() returns boolean language plpgsql as $$
begin
  if (select count(*) from pg_constraint where conrelid in ('SCHEMA.lock'::regclass, 'SCHEMA.record'::regclass) and contype = 'p') < 2
      or not exists (select from pg_trigger where tgrelid = 'SCHEMA.record'::regclass and tgname = 'set_home' and tgenabled <> 'D') then
    raise exception using errcode = 'QRRST', message = format('schema %s lacks primary keys or triggers', 'SCHEMA');
  end if;
  return true;
end $$;
-- Roles that were granted EXECUTE on each existing function must keep working.
grant execute on function SCHEMA.restored_v4 to public;

-- Every request that can vote calls fell_back, so replacing it protects all
-- clients of the schema.
create or replace function SCHEMA.fell_back(r SCHEMA.record, p_server text, p_life bigint, p_seen pg_lsn)
returns boolean language sql volatile as $$
  select case when r.home <> 'SCHEMA.record'::regclass::oid then SCHEMA.restored_v4()
    else r.server = p_server and (r.life < p_life or r.life = p_life and pg_current_wal_flush_lsn() < p_seen) end
$$;
