// Types of the HTTP API's responses, limited to the fields that the console uses. /openapi.json has the full schemas.

/**
 * @typedef {object} Problem
 * @property {string} code
 * @property {string} detail
 * @property {string} [hint]
 * @property {string[]} [details]
 * @property {string} [type]
 * @property {string} [outcome]
 * @property {boolean} [retryable]
 * @property {string} [reply]
 * @property {string} [reply_base64]
 */

/**
 * @typedef {object} Identity
 * @property {string} principal
 * @property {string} role
 * @property {string | null} tenant
 * @property {string | null} fsm
 * @property {string | null} token The id of the token.
 * @property {number | null} session_seconds
 * @property {number} node
 */

/** @typedef {{condition: string, problem: string, remedy: string}} Finding */

/**
 * @typedef {object} Health
 * @property {number} node
 * @property {string} condition
 * @property {number} survives The number of node failures that the cluster tolerates.
 * @property {number} nodes
 * @property {number} answering
 * @property {FsmCounts} [fsms]
 * @property {Finding[]} findings
 */

/** @typedef {Record<"total" | "available" | "under_replicated" | "unavailable" | "unknown", number>} FsmCounts */

/** @typedef {{availability: string, reason: string | null, paused?: boolean}} FsmAvailability */

/**
 * @typedef {object} Member
 * @property {number} node
 * @property {boolean} reachable
 * @property {string} [name]
 * @property {string} [role]
 * @property {boolean} [leaving]
 * @property {string} [http]
 * @property {string} [quic]
 * @property {number} [lag]
 * @property {number} [fsms]
 */

/**
 * @typedef {object} Members
 * @property {number} view The id of the node that reported this list.
 * @property {string} [cluster]
 * @property {number | null} leader
 * @property {number} term
 * @property {string[]} pending
 * @property {Member[]} members
 */

/** @typedef {{nodes: {node: number, version?: string}[]}} Releases */

/** @typedef {Record<`${"total" | "free" | "log" | "snapshot" | "row" | "plugin"}_bytes`, number>} Disk */

/**
 * @typedef {object} Resources
 * @property {Disk | null} disk
 * @property {number} memory_bytes
 * @property {number | null} memory_limit_bytes
 * @property {number} fsm_memory_bytes
 * @property {number} processors
 * @property {number} cpu_seconds
 * @property {number} uptime_seconds
 * @property {number} leads
 * @property {number} directory_index
 * @property {boolean} draining
 * @property {{reason: string, detail: string}[]} unfit
 */

/** @typedef {{node: number, zone: string | null, resources: Resources | null}} NodeRow */

/**
 * @typedef {object} NodeEvent
 * @property {string} type
 * @property {string} [exact_type]
 * @property {number} time_ms
 * @property {number} node
 * @property {string} [fsm]
 * @property {number | null} [leader]
 * @property {number} [term]
 * @property {number} [peer]
 * @property {string} [reason]
 * @property {number[]} [voters]
 * @property {boolean} [on]
 * @property {string} [key]
 * @property {string} [value]
 */

/** @typedef {{count: number, refused: number, failed: number, seconds: number, buckets: number[]}} Calls */

/** @typedef {{fuel: number | bigint, memory_bytes: number, commands: Calls, queries: Calls}} Counters */

/**
 * @typedef {object} FsmSummary
 * @property {string} name
 * @property {FsmAvailability | null} availability
 * @property {string} state
 * @property {number | null} leader
 * @property {string} plugin
 * @property {string} plugin_name
 * @property {string} plugin_version
 * @property {number} applied_index
 * @property {(Calls & {method: string, kind: string})[]} [methods]
 * @property {ReplicaRow[]} [replicas]
 * @property {{name: string, rows: number, bytes: number}[]} [tables]
 */

/**
 * @typedef {object} ReplicaRow
 * @property {number} node
 * @property {string} role
 * @property {boolean} answers
 * @property {{state: string, leader: number | null, plugin: string,
 *   applied_index: number, memory_bytes: number} | null} replica
 * @property {string | null} chain
 */

/** @typedef {{fsm: string, from: number[], to: number[], reason: string}} Move */

/** @typedef {{replicas: number | null, moving: Move | null}} FsmReplicas */

/**
 * @typedef {object} Stats
 * @property {number} node
 * @property {number} time_ms
 * @property {number[]} nodes
 * @property {number} matching
 * @property {Record<string, number>} states
 * @property {FsmCounts} availability
 * @property {number[]} bounds_ms
 * @property {Counters} total
 * @property {(FsmSummary & Counters)[]} fsms
 */

/** @typedef {{plugin: string, config: Record<string, string>, limits: Record<string, number | bigint>}} Fsm */

/**
 * @typedef {object} Type
 * @property {string} [type]
 * @property {string} [title]
 * @property {unknown[]} [enum]
 * @property {Type[]} [anyOf]
 * @property {number | bigint} [minimum]
 * @property {number | bigint} [maximum]
 * @property {Type} [items]
 * @property {Type[]} [prefixItems]
 * @property {Record<string, Type>} [properties]
 * @property {string[]} [required]
 * @property {Type} [additionalProperties]
 */

/** @typedef {{name: string, type?: Type, optional?: boolean}} Param */

/** @typedef {{name: string, kind: string, doc?: string, params?: Param[], result?: Type}} Method */

/** @typedef {{topic: string, index: number, time_ms: number, data?: unknown, data_base64?: string}} FsmEvent */

/** @typedef {{method: string, due_ms: number, code: string, reason?: string}} FailedTimer */

/** @typedef {{pending: number, dormant: number, failed: number, next_ms?: number, failures: FailedTimer[]}} Timers */

/**
 * @typedef {object} OutgoingLink
 * @property {string} name
 * @property {string} state
 * @property {string | null} to
 * @property {string | null} origin
 * @property {number} backlog
 * @property {number} backlog_bytes
 * @property {number} queue_bytes
 * @property {boolean} full
 * @property {"sender" | "receiver"} [paused]
 * @property {number | null} age_ms
 * @property {string | null} last_error
 * @property {string | null} last_reason
 * @property {number} answers
 * @property {number} dormant_answers
 */

/** @typedef {{from: string | null, name: string, state: string, received: number}} IncomingLink */

/** @typedef {{fsm: string, outgoing: OutgoingLink[], incoming: IncomingLink[]}} Links */

/** @typedef {{time_ms: number, level: string, text: string}} OutputLine */

/** @typedef {{command: string, bytes: number, caller: string | null}} Command */

/**
 * @typedef {object} Entry
 * @property {number} index
 * @property {number} term
 * @property {number | null} time_ms
 * @property {string | null} text
 * @property {number} count
 * @property {Command[]} commands
 */

/** @typedef {{fuel: number, queue_ms: number, log_ms: number, quorum_ms: number, guest_ms: number}} Phases */

/**
 * @typedef {object} SlowCommand
 * @property {number} time_ms
 * @property {string} fsm
 * @property {string | null} method
 * @property {string} principal
 * @property {number} count
 * @property {number | null} index
 * @property {string} outcome
 * @property {number} total_ms
 * @property {Phases | null} entry
 */

/** @typedef {{digest: string, name: string, version: string, bytes?: number, signers?: string[]}} Plugin */

/** @typedef {{count: number, first: string[]}} Names */

/** @typedef {{digest: string, tenants: string[], run_by: Names, kept_by: Names}} PluginUse */

/** @typedef {{index: number, command: string, was: string, would_be: string}} Difference */

/**
 * The number of differences of one kind, with examples.
 * @typedef {{count: number, examples: {index?: number, name: string, was?: string, would_be?: string}[]}} Differences
 */

/**
 * @typedef {object} Replay
 * @property {number} through
 * @property {number} [log_end]
 * @property {number} commands
 * @property {number} differences
 * @property {Difference[]} examples
 * @property {Differences} [fired_timers]
 * @property {Differences} [pending_timers]
 * @property {Differences} [events]
 * @property {Differences} [sends]
 * @property {Differences} [state]
 * @property {string} [no_state]
 */

/**
 * @typedef {object} RollbackOption
 * @property {"code" | "replay"} way
 * @property {boolean} open
 * @property {boolean} [untried]
 * @property {string} [reason]
 * @property {string[]} [closes_when]
 * @property {string[]} [losses]
 */

/** @typedef {{percent: number, duration_ms: number, state: string, reason?: string}} Probation */

/**
 * @typedef {object} Change
 * @property {number} index
 * @property {number} time_ms
 * @property {string} by
 * @property {string} kind
 * @property {Plugin} from
 * @property {Plugin} to
 * @property {string[]} dropped
 * @property {Probation} [probation]
 */

/** @typedef {{plugin: Plugin, until_ms: number, bytes: number, max_bytes: number}} RetainedState */

/** @typedef {{changes: Change[], kept?: RetainedState, ways: RollbackOption[]}} History */

/** @typedef {{verified: boolean, reason?: string}} Verification */

/**
 * @typedef {object} Plan
 * @property {Plugin} from
 * @property {Plugin} to
 * @property {{name: string, before?: string, after?: string}[]} methods
 * @property {{name: string, before?: string, after?: string}[]} events
 * @property {{name: string, before?: string, after?: string}[]} types
 * @property {string[]} added_fields
 * @property {string[]} removed_fields
 * @property {Differences} [changed_values]
 * @property {{name: string, limit: number, before?: number, after?: number}[]} limits
 * @property {string} [refusal]
 * @property {Verification} rehearsal The result of the dry run.
 * @property {Replay} [replay]
 * @property {string} [no_replay]
 * @property {RollbackOption} way_back Whether a code rollback would be possible.
 * @property {RollbackOption} [way_back_by_replay]
 * @property {{table: string, rows: number, actions: string[]}[]} [tables]
 * @property {boolean} [sampled]
 */

/**
 * @typedef {object} PendingUpgrade
 * @property {Plugin} to
 * @property {boolean} rollback
 * @property {number} rows_done
 * @property {number} rows_total
 * @property {number} [remaining_ms]
 */

/**
 * @typedef {object} UpgradeStatus
 * @property {PendingUpgrade} [pending]
 * @property {{to: Plugin, cancelled: boolean, reason?: string}} [aborted]
 */

/**
 * @typedef {object} RollbackPlan
 * @property {number} upgrade
 * @property {Plugin} from
 * @property {Plugin} to
 * @property {Differences} [changed_values]
 * @property {Replay} [replay]
 * @property {string[]} losses
 * @property {boolean} [sampled]
 */

/**
 * @typedef {object} Schedule
 * @property {string} to
 * @property {number} every_seconds
 * @property {number} keep
 * @property {string | null} key_file
 * @property {number} [verify_every_seconds]
 */

/**
 * @typedef {object} BackupRun
 * @property {number} began
 * @property {number} ended
 * @property {number} node
 * @property {string | null} backup
 * @property {number} fsms
 * @property {number} bytes
 * @property {number} written_bytes
 * @property {string | null} error
 */

/**
 * @typedef {object} Backups
 * @property {Schedule | null} schedule
 * @property {number | null} running_on
 * @property {number | null} next
 * @property {number | null} age_seconds
 * @property {number} failures
 * @property {number | null} [verified_age_seconds]
 * @property {number} [hurt] The number of damaged backups.
 * @property {boolean} [pruning_suspended]
 * @property {boolean} [may_not_delete]
 * @property {BackupRun[]} runs
 */

/**
 * @typedef {object} Tenant
 * @property {string} name
 * @property {Record<string, number | bigint>} quotas
 * @property {Record<string, number | bigint>} used
 * @property {string[]} [signers]
 */

/**
 * @typedef {object} Token
 * @property {string} id
 * @property {string} principal
 * @property {string} role
 * @property {string} [exact_role]
 * @property {string} [tenant]
 * @property {string} [fsm]
 * @property {number} [expires]
 * @property {boolean} [fsm_removed]
 */

/**
 * @typedef {object} AuditRecord
 * @property {number} time_ms
 * @property {string} principal
 * @property {string} token
 * @property {string} from
 * @property {string} operation
 * @property {string} target
 * @property {string} [outcome]
 */

export {};
