/** The columns of Postgres' system tables (its manual, "System Catalogs" and "The Information Schema"). `#` marks a number, `?` a
 *  boolean; the others are text. Most of these tables are empty here, but clients join them all the same. */
export const CATALOGUE: Readonly<Record<string, string>> = {
  pg_am: "oid# amname amhandler# amtype",
  pg_attrdef: "oid# adrelid# adnum# adbin",
  pg_attribute:
    "attrelid# attname atttypid# attstattarget# attlen# attnum# attndims# attcacheoff# atttypmod# attbyval? " +
    "attalign attstorage attcompression attnotnull? atthasdef? atthasmissing? attidentity attgenerated " +
    "attisdropped? attislocal? attinhcount# attcollation# attacl attoptions attfdwoptions attmissingval",
  pg_auth_members: "roleid# member# grantor# admin_option?",
  pg_class:
    "oid# relname relnamespace# reltype# reloftype# relowner# relam# relfilenode# reltablespace# relpages# " +
    "reltuples# relallvisible# reltoastrelid# relhasindex? relisshared? relpersistence relkind relnatts# " +
    "relchecks# relhasrules? relhastriggers? relhassubclass? relrowsecurity? relforcerowsecurity? relispopulated? " +
    "relreplident relispartition? relrewrite# relfrozenxid# relminmxid# relacl reloptions relpartbound",
  pg_collation:
    "oid# collname collnamespace# collowner# collprovider collisdeterministic? collencoding# collcollate " +
    "collctype colliculocale collversion",
  pg_constraint:
    "oid# conname connamespace# contype condeferrable? condeferred? convalidated? conrelid# contypid# conindid# " +
    "conparentid# confrelid# confupdtype confdeltype confmatchtype conislocal? coninhcount# connoinherit? conkey " +
    "confkey conpfeqop conppeqop conffeqop confdelsetcols conexclop conbin",
  pg_database:
    "oid# datname datdba# encoding# datlocprovider datistemplate? datallowconn? datconnlimit# datfrozenxid# " +
    "datminmxid# dattablespace# datcollate datctype daticulocale datcollversion datacl",
  pg_depend: "classid# objid# objsubid# refclassid# refobjid# refobjsubid# deptype",
  pg_description: "objoid# classoid# objsubid# description",
  pg_enum: "oid# enumtypid# enumsortorder# enumlabel",
  pg_extension: "oid# extname extowner# extnamespace# extrelocatable? extversion extconfig extcondition",
  pg_index:
    "indexrelid# indrelid# indnatts# indnkeyatts# indisunique? indnullsnotdistinct? indisprimary? indisexclusion? " +
    "indimmediate? indisclustered? indisvalid? indcheckxmin? indisready? indislive? indisreplident? indkey " +
    "indcollation indclass indoption indexprs indpred",
  pg_indexes: "schemaname tablename indexname tablespace indexdef",
  pg_inherits: "inhrelid# inhparent# inhseqno# inhdetachpending?",
  pg_matviews: "schemaname matviewname matviewowner tablespace hasindexes? ispopulated? definition",
  pg_namespace: "oid# nspname nspowner# nspacl",
  pg_opclass: "oid# opcmethod# opcname opcnamespace# opcowner# opcfamily# opcintype# opcdefault? opckeytype#",
  pg_policy: "oid# polname polrelid# polcmd polpermissive? polroles polqual polwithcheck",
  pg_proc:
    "oid# proname pronamespace# proowner# prolang# procost# prorows# provariadic# prosupport# prokind prosecdef? " +
    "proleakproof? proisstrict? proretset? provolatile proparallel pronargs# pronargdefaults# prorettype# " +
    "proargtypes proallargtypes proargmodes proargnames proargdefaults protrftypes prosrc probin prosqlbody " +
    "proconfig proacl",
  pg_publication: "oid# pubname pubowner# puballtables? pubinsert? pubupdate? pubdelete? pubtruncate? pubviaroot?",
  pg_publication_namespace: "oid# pnpubid# pnnspid#",
  pg_publication_rel: "oid# prpubid# prrelid# prqual prattrs",
  pg_range: "rngtypid# rngsubtype# rngmultitypid# rngcollation# rngsubopc# rngcanonical# rngsubdiff#",
  pg_roles:
    "rolname rolsuper? rolinherit? rolcreaterole? rolcreatedb? rolcanlogin? rolreplication? rolconnlimit# " +
    "rolpassword rolvaliduntil rolbypassrls? rolconfig oid#",
  pg_sequence: "seqrelid# seqtypid# seqstart# seqincrement# seqmax# seqmin# seqcache# seqcycle?",
  pg_settings:
    "name setting unit category short_desc extra_desc context vartype source min_val max_val enumvals boot_val " +
    "reset_val sourcefile sourceline# pending_restart?",
  pg_shdescription: "objoid# classoid# description",
  pg_statistic_ext: "oid# stxrelid# stxname stxnamespace# stxowner# stxstattarget# stxkeys stxkind stxexprs",
  pg_tables: "schemaname tablename tableowner tablespace hasindexes? hasrules? hastriggers? rowsecurity?",
  pg_tablespace: "oid# spcname spcowner# spcacl spcoptions",
  pg_trigger:
    "oid# tgrelid# tgparentid# tgname tgfoid# tgtype# tgenabled tgisinternal? tgconstrrelid# tgconstrindid# " +
    "tgconstraint# tgdeferrable? tginitdeferred? tgnargs# tgattr tgargs tgqual tgoldtable tgnewtable",
  pg_type:
    "oid# typname typnamespace# typowner# typlen# typbyval? typtype typcategory typispreferred? typisdefined? " +
    "typdelim typrelid# typsubscript# typelem# typarray# typinput# typoutput# typreceive# typsend# typmodin# " +
    "typmodout# typanalyze# typalign typstorage typnotnull? typbasetype# typtypmod# typndims# typcollation# " +
    "typdefaultbin typdefault typacl",
  pg_user: "usename usesysid# usecreatedb? usesuper? userepl? usebypassrls? passwd valuntil useconfig",
  pg_views: "schemaname viewname viewowner definition",
  "information_schema.tables":
    "table_catalog table_schema table_name table_type is_insertable_into is_typed commit_action",
  "information_schema.columns":
    "table_catalog table_schema table_name column_name ordinal_position# column_default is_nullable data_type " +
    "character_maximum_length# numeric_precision# numeric_precision_radix# numeric_scale# datetime_precision# " +
    "domain_name udt_catalog udt_schema udt_name is_identity identity_generation is_generated " +
    "generation_expression is_updatable",
  "information_schema.schemata": "catalog_name schema_name schema_owner",
  "information_schema.views":
    "table_catalog table_schema table_name view_definition check_option is_updatable is_insertable_into",
  "information_schema.table_constraints":
    "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name constraint_type " +
    "is_deferrable initially_deferred",
  "information_schema.key_column_usage":
    "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name column_name " +
    "ordinal_position# position_in_unique_constraint#",
  "information_schema.referential_constraints":
    "constraint_catalog constraint_schema constraint_name unique_constraint_catalog unique_constraint_schema " +
    "unique_constraint_name match_option update_rule delete_rule",
  "information_schema.constraint_column_usage":
    "table_catalog table_schema table_name column_name constraint_catalog constraint_schema constraint_name",
  pg_get_keywords: "word catcode barelabel? catdesc baredesc",
};
