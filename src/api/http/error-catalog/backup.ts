import type { ErrorSubject } from "./types.ts";

export const BACKUP_ERRORS: ErrorSubject = {
  heading: "Backup and restore",
  groups: [
    {
      note: "See [Backup](../operate/backup.md) and [Restore](../operate/restore.md).",
      errors: [
        {
          type: "bad-backup",
          status: [400],
          cause: "The request for a backup is malformed.",
          remedy: "Correct the member `to`.",
        },
        {
          type: "no-backup-place",
          status: [400],
          cause: "The backup has no destination.",
          remedy: "Pass `to`, or set `backup.to` on all nodes.",
        },
        {
          type: "bad-backup-place",
          status: [400],
          cause: "The destination or its credentials can't be used.",
          remedy: "Follow the detail.",
        },
        {
          type: "backup-running",
          status: [409],
          cause: "A backup is already running.",
          remedy: "Retry when that backup has finished.",
        },
        {
          type: "log-too-short",
          status: [503],
          cause: "The node's log is truncated faster than the backup reads it.",
          remedy: "Raise `replication.history` or `replication.log_max_bytes`.",
        },
        {
          type: "backup-missing",
          status: [],
          cause: "The backup is no longer in the archive.",
          remedy: "Choose another backup.",
        },
        {
          type: "backup-damaged",
          status: [],
          cause: "The backup's manifest or content is damaged.",
          remedy: "Restore another backup, or use another copy of the archive.",
        },
        {
          type: "backup-file-missing",
          status: [],
          cause: "A file of the backup is missing.",
          remedy: "Put the file back from a copy of the archive, or restore another backup.",
        },
        {
          type: "backup-file-damaged",
          status: [],
          cause: "A file of the backup doesn't match its hash.",
          remedy: "Put the file back from a copy of the archive, or restore another backup.",
        },
        {
          type: "wrong-backup-key",
          status: [],
          cause: "The archive is encrypted with another key, or you gave no key.",
          remedy: "Set `backup.key_file` to the archive's key.",
        },
        {
          type: "before-first-backup",
          status: [],
          cause: "The archive has no complete backup from before that time.",
          remedy: "Choose a later time.",
        },
        {
          type: "backup-gap",
          status: [],
          cause: "The archive is missing changes from around that time.",
          remedy: "Pass the time of a backup to `--at`.",
        },
        {
          type: "backup-lacks-shards",
          status: [],
          cause: "The archive has no backup of some shards.",
          remedy: "Follow the message, which names those shards.",
        },
        {
          type: "bad-shards",
          status: [],
          cause: "The shards that you named didn't exist or had no bucket at that time.",
          remedy: "Name a home or shards, such as `eu`, `eu.3` or `eu.0-7`.",
        },
        {
          type: "backup-level",
          status: [],
          cause: "The backup has a later feature level than this version knows.",
          remedy: "Restore with the version that made the backup, or a later version.",
        },
        {
          type: "unknown-backup-format",
          status: [],
          cause: "The backup has a later format than this version reads.",
          remedy: "Restore with a later version.",
        },
      ],
    },
  ],
};
